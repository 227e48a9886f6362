// Asks for a link to the object that the page shows, and shows it to this person only.
"use strict";
document.getElementById("share")?.addEventListener("submit", async (event) => {
  event.preventDefault();
  const address = `${event.target.dataset.address}&${new URLSearchParams(new FormData(event.target))}`;
  try {
    const answer = await fetch(address, { method: "POST", headers: { "X-CSRF-Token": dwd.csrfToken } });
    const { url, note, message } = await answer.json();
    if (!answer.ok) return dwd.toast(message, true);
    const shared = document.getElementById("shared");
    shared.querySelector("code").textContent = shared.querySelector("button").dataset.copy = url;
    const asCode = (text) => Object.assign(document.createElement("code"), { textContent: text });
    shared.querySelector("p").replaceChildren(...dwd.localizeTimes(note).split("`").map((text, at) => (at % 2 ? asCode(text) : text)));
    shared.hidden = false;
  } catch {
    dwd.toast("This node did not respond.", true);
  }
});
