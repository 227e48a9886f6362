// What every page does: messages, local and relative times, the menu and the theme.
"use strict";
{
  const THEMES = ["system", "light", "dark"];
  const STEPS = [[86_400, "d"], [3_600, "h"], [60, "min"], [1, "s"]];

  // Shows a message. That of a failure stays until it is dismissed.
  function toast(text, failed = false) {
    const one = document.createElement("button");
    one.className = `notice ${failed ? "bad" : "good"}`;
    one.textContent = localizeTimes(text).replaceAll("`", "");
    one.title = "Dismiss";
    one.onclick = () => one.remove();
    document.getElementById("toasts").replaceChildren(one);
    if (!failed) setTimeout(() => one.remove(), 6_000);
  }

  const csrfToken = document.querySelector("meta[name=csrf-token]").content;
  const counted = (number, noun) => `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

  // Changes the times in a text to the browser's zone. They keep their offset, so they can be pasted into a command.
  function localizeTimes(text) {
    return text.replace(/\d{4}-\d\d-\d\d \d\d:\d\d:\d\dZ/g, (utc) => {
      const time = new Date(utc.replace(" ", "T")), offsetMs = -time.getTimezoneOffset() * 60_000;
      if (!offsetMs) return utc;
      const local = new Date(time.getTime() + offsetMs).toISOString().slice(0, 19).replace("T", " ");
      return `${local}${offsetMs < 0 ? "-" : "+"}${new Date(Math.abs(offsetMs)).toISOString().slice(11, 16)}`;
    });
  }

  window.dwd = { toast, csrfToken, counted, localizeTimes };

  if (sessionStorage.getItem("dwd-message")) toast(sessionStorage.getItem("dwd-message"));
  sessionStorage.removeItem("dwd-message");

  document.addEventListener("click", async ({ target }) => {
    const text = target.closest("[data-copy]")?.dataset.copy;
    if (text === undefined) return;
    await navigator.clipboard.writeText(text).then(() => toast("Copied."), () => toast("The browser blocked clipboard access.", true));
  });

  function showTimes() {
    for (const time of document.querySelectorAll("time:not([title]), [name=seconds] option:not([title])")) {
      Object.assign(time, { title: time.textContent, textContent: localizeTimes(time.textContent) });
    }
    for (const one of document.querySelectorAll("time[data-relative]")) {
      one.title = localizeTimes(one.title);
      const seconds = (Date.now() - Date.parse(one.dateTime)) / 1_000;
      const [size, unit] = STEPS.find(([step]) => Math.abs(seconds) >= (step > 60 ? 2 : 1) * step) ?? [1, "s"];
      const span = `${Math.round(Math.abs(seconds) / size)} ${unit}`;
      one.textContent = Math.abs(seconds) < 5 ? "just now" : seconds > 0 ? `${span} ago` : `in ${span}`;
    }
  }
  document.addEventListener("dwd:swapped", showTimes);
  setInterval(showTimes, 5_000);
  showTimes();

  // On a phone, a flowing table has no headings, so its cells are labeled.
  function labelCells() {
    for (const cell of document.querySelectorAll(".flowing td:not(.wrap, .narrow, .actions, [colspan])")) {
      const heading = cell.closest("table").rows[0].cells[cell.cellIndex];
      if (!heading.firstElementChild && !cell.parentElement.querySelector("[colspan]")) cell.dataset.label = heading.textContent;
    }
  }
  document.addEventListener("dwd:swapped", labelCells);
  labelCells();

  const menu = document.getElementById("menu-button");
  menu.onclick = () => (menu.ariaExpanded = String(menu.ariaExpanded !== "true"));

  const themeButton = document.getElementById("theme-button");
  function useTheme(theme) {
    document.documentElement.dataset.theme = theme;
    themeButton.textContent = `Theme: ${theme}`;
    document.dispatchEvent(new Event("dwd:theme"));
  }
  themeButton.onclick = () => {
    const theme = THEMES[(THEMES.indexOf(document.documentElement.dataset.theme) + 1) % THEMES.length];
    localStorage.setItem("dwd-theme", theme);
    useTheme(theme);
  };
  themeButton.textContent = `Theme: ${document.documentElement.dataset.theme}`;
}
