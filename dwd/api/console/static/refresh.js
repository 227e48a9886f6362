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
      htmx.process(part);
    }
    document.dispatchEvent(new Event("dwd:swapped"));
  }

  document.addEventListener("dwd:uploaded", refresh);
  document.addEventListener("dwd:deleted", refresh);
  document.addEventListener("htmx:afterRequest", async ({ detail: { xhr, requestConfig } }) => {
    if (xhr.getResponseHeader("Content-Type") !== "application/json") return;
    let answer = JSON.parse(xhr.responseText);
    while (answer.repeat_with) {
      const body = new URLSearchParams({ ...Object.fromEntries(requestConfig.formData), ...answer.repeat_with });
      const headers = { "X-CSRF-Token": dwd.csrfToken };
      const reply = await fetch(location.href, { method: "POST", headers, body }).catch(() => null);
      answer = (await reply?.json().catch(() => null)) ?? { message: "This was interrupted. Repeat it to continue." };
      dwd.toast(answer.message, !reply?.ok);
    }
    if (!answer.go_to) refresh();
  });
}
