// Selects rows of a listing. live.js does not refresh the listing while its form is marked as edited.
"use strict";
{
  const findBoxes = () => [...document.querySelectorAll("input[form=selection]")];

  function showSelection() {
    const form = document.getElementById("selection"), all = document.getElementById("select-all");
    const boxes = findBoxes(), count = boxes.filter((box) => box.checked).length;
    const amount = `${count} ${form.dataset.noun}${count === 1 ? "" : "s"}`;
    Object.assign(all, { checked: count === boxes.length, indeterminate: count > 0 && count < boxes.length });
    Object.assign(form.querySelector("button"), { disabled: !count, textContent: count ? `Delete ${amount}` : "Delete" });
    form.setAttribute("hx-confirm", `Delete ${amount}? ${form.dataset.effect}`);
    form.toggleAttribute("data-edited", count > 0);
  }

  document.addEventListener("change", ({ target }) => {
    if (target.id === "select-all") for (const box of findBoxes()) box.checked = target.checked;
    if (target.form?.id === "selection") showSelection();
  });
  document.addEventListener("htmx:afterRequest", ({ detail: { elt } }) => {
    if (elt.id !== "selection") return;
    elt.reset(); // also after a failure, so that the listing shows what is left
    showSelection();
  });
}
