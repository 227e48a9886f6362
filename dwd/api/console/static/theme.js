// Applies the chosen theme before the page is painted. Without a choice the system's holds.
"use strict";
document.documentElement.dataset.theme = localStorage.getItem("dwd-theme") ?? "system";
