// Selects rows of a listing. A row stays selected when the listing is refreshed, unless its object has changed.
"use strict";
{
  const findBoxes = () => [...document.querySelectorAll("input[form=selection]")];
  let selected = new Set();

  function showSelection() {
    const form = document.getElementById("selection"), all = document.getElementById("select-all");
    if (!form) return;
    const boxes = findBoxes(), count = boxes.filter((box) => box.checked).length;
    selected = new Set(boxes.filter((box) => box.checked).map((box) => box.value));
    const amount = `${count} ${form.dataset.noun}${count === 1 ? "" : "s"}`;
    Object.assign(all, { checked: count === boxes.length, indeterminate: count > 0 && count < boxes.length });
    Object.assign(form.querySelector("button"), { disabled: !count, textContent: count ? `Delete ${amount}` : "Delete" });
    form.dataset.confirm = `Delete ${amount}? ${form.dataset.effect}`;
  }

  document.addEventListener("change", ({ target }) => {
    if (target.id === "select-all") for (const box of findBoxes()) box.checked = target.checked;
    if (target.form?.id === "selection") showSelection();
  });
  document.addEventListener("dwd:swapped", () => {
    for (const box of findBoxes()) box.checked = selected.has(box.value);
    showSelection();
  });
  document.addEventListener("dwd:changed", ({ detail: form }) => {
    if (form?.id !== "selection") return;
    form.reset(); // also after a failure, so that the listing shows what is left
    showSelection();
  });
}
