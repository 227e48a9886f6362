// Loads the parts of a user's page again after an action or an upload, since these pages have no event stream.
"use strict";
{
  let latest = 0;

  async function refresh() {
    const number = ++latest;
    const html = await fetch(location.href).then((answer) => answer.text(), () => "");
    if (number !== latest) return;
    for (const part of new DOMParser().parseFromString(html, "text/html").querySelectorAll(".part")) {
      const old = document.getElementById(part.id);
      if (!old || old.querySelector("[data-edited]")) continue;
      old.replaceWith(part);
    }
    document.dispatchEvent(new Event("dwd:swapped"));
  }

  document.addEventListener("dwd:changed", refresh);
}
