// Lists the tables that touch or overflow the edge of their card, or whose text does.
// With `mayScroll`, a table may be wider than its card, and its text is measured against the scrollable width.
(mayScroll) => {
  const TABLE_GAP = 4, TEXT_GAP = 8; // pixels
  const found = [];
  for (const table of document.querySelectorAll(".card table:not(.u-legend)")) {
    if (!table.checkVisibility()) continue;
    const card = table.closest(".card"), edge = card.getBoundingClientRect();
    const title = card.querySelector("h2, h3, summary")?.textContent.trim() ?? "a card";
    const scroller = table.closest(".scroll");
    const hidden = mayScroll && scroller ? scroller.scrollWidth - scroller.clientWidth : 0;
    const shift = scroller?.scrollLeft ?? 0;
    const tooClose = (what, box, least) => {
      const gaps = {
        left: box.left + shift - edge.left,
        right: edge.right + hidden - box.right - shift,
        top: box.top - edge.top,
        bottom: edge.bottom - box.bottom,
      };
      const sides = Object.entries(gaps).filter(([, gap]) => gap < least);
      const distances = sides.map(([side, gap]) => `${Math.round(gap)} pixels from the ${side} edge`);
      if (sides.length) found.push(`${what} in "${title}" is ${distances.join(", ")}`);
      return sides.length > 0;
    };
    tooClose("the table", table.getBoundingClientRect(), TABLE_GAP);
    const texts = document.createTreeWalker(table, NodeFilter.SHOW_TEXT), range = document.createRange();
    while (texts.nextNode()) {
      const text = texts.currentNode, parent = text.parentElement;
      if (!text.data.trim() || parent.closest(".unseen") || !parent.checkVisibility()) continue;
      range.selectNodeContents(text);
      if (tooClose(`the text "${text.data.trim().slice(0, 40)}"`, range.getBoundingClientRect(), TEXT_GAP)) break;
    }
  }
  return found;
}
