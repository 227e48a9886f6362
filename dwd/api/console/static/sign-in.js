// Signs in with the code of a one-time link, which stands in the fragment of the address.
"use strict";

function useLink() {
  const form = document.getElementById("sign-in");
  if (!form || !/^#[\w-]{43}$/.test(location.hash)) return;
  form.elements.code.value = location.hash.slice(1);
  history.replaceState(null, "", location.pathname + location.search);
  form.submit();
}

addEventListener("hashchange", useLink);
useLink();
