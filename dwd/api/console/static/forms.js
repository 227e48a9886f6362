// Sends the forms of both consoles, and handles for all of them: double submits, refused input and ended sessions.
"use strict";
{
  const SILENT = "This node did not respond. Check whether the action took effect before you retry.";

  // Takes the page's data off the screen, and offers to sign in.
  dwd.endSession = (why = "the session has ended") => {
    const link = Object.assign(document.createElement("a"), { href: location.pathname + location.search, textContent: "Sign in again" });
    document.getElementById("outage").replaceChildren(`${why[0].toUpperCase()}${why.slice(1)}. `, link);
    for (const part of document.querySelectorAll(".content, #part-cluster")) part.replaceChildren();
  };

  // Returns the fields of the node's answer, with `ok`. A failure always has a `message`.
  dwd.readAnswer = (status, text) => {
    try {
      const answer = { ...(status === 204 ? {} : JSON.parse(text)), ok: status < 400 };
      if (["console.no_session", "console.ended"].includes(answer.code)) dwd.endSession();
      return answer;
    } catch {
      return { ok: false, message: status ? `The request failed with status ${status}. ${SILENT}` : SILENT };
    }
  };

  dwd.request = async (method, address, body) => {
    const headers = { Accept: "application/json", "X-CSRF-Token": dwd.csrfToken };
    const reply = await fetch(address, { method, headers, body }).catch(() => null);
    return dwd.readAnswer(reply?.status, await reply?.text().catch(() => ""));
  };

  // The secret stays until the next one, or until what it opens is revoked.
  function showSecret({ secret, message }, form, fields) {
    const place = document.getElementById("secret");
    if (secret) {
      place.querySelector("code").textContent = place.querySelector("button").dataset.copy = secret;
      place.querySelector("p.muted").textContent = dwd.localizeTimes(message).replaceAll("`", "");
      place.hidden = false;
      place.scrollIntoView({ block: "nearest" });
    } else if (form.querySelector(".danger") && fields.get("id") && place?.textContent.includes(fields.get("id"))) {
      place.querySelector("code").textContent = place.querySelector("button").dataset.copy = "";
      place.hidden = true;
    }
  }

  async function post(form, address, fields) {
    let answer = await dwd.request("POST", address, fields);
    while (Object.keys(answer.repeat_with ?? {}).length) {
      dwd.toast(answer.message);
      answer = await dwd.request("POST", address, new URLSearchParams({ ...Object.fromEntries(fields), ...answer.repeat_with }));
    }
    if (answer.go_to) {
      sessionStorage.setItem("dwd-message", answer.message);
      return answer.go_to;
    }
    if (answer.ok && form.id === "sign-out") return "/ui/sign-in";
    if (!answer.secret) dwd.toast(answer.message, !answer.ok); // beside a secret, a toast could cover its Copy button
    if (answer.ok) {
      form.reset();
      delete form.dataset.edited;
      showSecret(answer, form, fields);
    }
    document.dispatchEvent(new CustomEvent("dwd:changed", { detail: form }));
  }

  // A form that opens a page asks first, so that a refusal leaves the form and its input on the screen.
  async function open(address) {
    const answer = await dwd.request("GET", address);
    if (answer.ok) return address;
    dwd.toast(answer.message, true);
  }

  document.addEventListener("submit", async (event) => {
    event.preventDefault();
    const form = event.target, fields = new URLSearchParams(new FormData(form, event.submitter));
    if (form.ariaBusy || (form.dataset.confirm && !confirm(form.dataset.confirm))) return;
    form.ariaBusy = "true";
    const address = form.getAttribute("action"); // form.action is the field of that name
    const next = await (form.getAttribute("method") === "post" ? post(form, address ?? location.href, fields) : open(`${address ?? location.pathname}?${fields}`));
    if (!next) return (form.ariaBusy = null);
    location.assign(next);
    setTimeout(() => (form.ariaBusy = null), 5_000); // the user may choose to stay, or come back
  });

  // After a fast answer, the second click would submit the form again, or hit the button of the next row.
  addEventListener("click", (event) => {
    if (event.detail < 2 || !event.target.closest("button")) return;
    event.preventDefault();
    event.stopPropagation();
  }, { capture: true });
  document.addEventListener("keydown", (event) => event.repeat && event.key === "Enter" && event.target.matches("button, input") && event.preventDefault());

  // Without a session, the browser would save the sign-in page as the download.
  document.addEventListener("click", async (event) => {
    const link = event.target.closest("a[download], a[data-download]");
    if (!link) return;
    event.preventDefault();
    if (event.detail < 2 && (await open("/ui/session"))) link.cloneNode().click();
  });

  document.addEventListener("input", ({ target: { form } }) => {
    const edited = [...(form?.elements ?? [])].some((field) => field.type !== "checkbox" && "defaultValue" in field && field.value !== field.defaultValue);
    form?.toggleAttribute("data-edited", edited);
  });
}
