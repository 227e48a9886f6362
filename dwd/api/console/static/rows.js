// Adds and removes the rows of a list in a form. The node sends spare rows, and ignores blank ones.
"use strict";
document.addEventListener("click", ({ target }) => {
  if (target.matches("[data-add-row]")) {
    const row = target.parentElement.querySelector(".fields[hidden]");
    if (!row) return dwd.toast("Save the rule, then edit it to add more.", true);
    row.hidden = false;
    row.querySelector("input").focus();
  } else if (target.matches("[data-remove-row]")) {
    const row = target.parentElement;
    for (const field of row.querySelectorAll("input, select")) Object.assign(field, { value: "", disabled: false });
    row.hidden = true;
    row.parentElement.querySelector("[data-add-row]").focus();
  }
});
