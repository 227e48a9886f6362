// Previews an image, a PDF or text. The node sends only its usual attachment, and the stored content type is never used:
// text becomes a text node, an image becomes an <img>, in which SVG is inert, and a PDF must pass pdf-check.js.
"use strict";
{
  const TEXT_BYTES_MAX = 256 << 10;
  const FILE_BYTES_MAX = 32 << 20;
  const SIGNATURES = [
    [/^%PDF-/, "application/pdf"],
    [/^.PNG\r\n/, "image/png"],
    [/^\xff\xd8\xff/, "image/jpeg"],
    [/^GIF8[79]a/, "image/gif"],
    [/^RIFF.{4}WEBP/s, "image/webp"],
    [/^.{4}ftypavi[fs]/s, "image/avif"],
    [/^BM.{4}\0{4}/s, "image/bmp"],
    [/^\s*(<[?!][^>]*>\s*)*<svg\s[^>]*xmlns=/, "image/svg+xml"],
  ];
  const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const remark = (text) => element("p", { className: "muted", textContent: text });
  const decodeStart = (bytes) => new TextDecoder("latin1").decode(bytes.subarray(0, 2_048));
  const findType = (bytes) => SIGNATURES.find(([pattern]) => pattern.test(decodeStart(bytes)))?.[1];

  dwd.readAtMost = async (stream, bytesMax) => {
    const reader = stream.getReader(), pieces = [];
    for (let size = 0; size < bytesMax; ) {
      const { done, value } = await reader.read();
      if (done) break;
      pieces.push(value);
      size += value.length;
    }
    reader.cancel().catch(() => {});
    return new Uint8Array(await new Blob(pieces).slice(0, bytesMax).arrayBuffer());
  };

  function renderText(bytes) {
    const start = decodeStart(bytes), isCut = bytes.length > TEXT_BYTES_MAX;
    const encoding = start.startsWith("\xff\xfe") ? "utf-16le" : start.startsWith("\xfe\xff") ? "utf-16be" : "utf-8";
    const text = new TextDecoder(encoding).decode(bytes.subarray(0, TEXT_BYTES_MAX), { stream: isCut });
    if (!text) return [remark("This object is empty.")];
    if (text.includes("\0")) return [remark("Only images, PDF and text have a preview. Download this object to open it.")];
    const cut = isCut ? [remark(`These are the first ${TEXT_BYTES_MAX >> 10} KiB.`)] : [];
    const note = text.includes("\ufffd") ? [remark("Some of this text is not UTF-8, and is shown as \ufffd. A download has the exact bytes.")] : [];
    return [...note, element("pre", { textContent: text, tabIndex: 0 }), ...cut];
  }

  // A blob: URL would have the console's origin if somebody opened the image in a tab. A data: URL has none.
  async function renderImage(bytes, type) {
    const reader = new FileReader();
    await new Promise((done) => Object.assign(reader, { onloadend: done }).readAsDataURL(new Blob([bytes], { type })));
    const image = element("img", { src: reader.result, alt: "Preview of the object" });
    image.onerror = () => image.replaceWith(remark("The browser cannot show this image. Download it to open it."));
    return [image];
  }

  async function renderPdf(bytes, type) {
    if (navigator.pdfViewerEnabled === false) return [remark("This browser has no PDF viewer. Download the object to open it.")];
    if (await dwd.mayHoldScript(bytes)) return [remark("This PDF may contain a script, so it has no preview. Download it if you trust it.")];
    return [element("iframe", { src: URL.createObjectURL(new Blob([bytes], { type })), title: "Preview of the PDF" })];
  }

  async function render(address, signal) {
    const answer = await fetch(address, { signal, headers: { Accept: "application/json" } });
    if (!answer.ok) return [remark(dwd.readAnswer(answer.status, await answer.text()).message)];
    const start = await dwd.readAtMost(answer.clone().body, TEXT_BYTES_MAX + 1), type = findType(start);
    if (!type) return renderText(start);
    const bytes = answer.headers.get("Content-Length") > FILE_BYTES_MAX ? null : await dwd.readAtMost(answer.body, FILE_BYTES_MAX + 1);
    if (!bytes || bytes.length > FILE_BYTES_MAX) return [remark(`An image or PDF over ${FILE_BYTES_MAX >> 20} MiB has no preview. Download it to open it.`)];
    return type === "application/pdf" ? renderPdf(bytes, type) : renderImage(bytes, type);
  }

  const card = document.getElementById("preview"), place = card.querySelector(".preview");
  document.addEventListener("click", async ({ target }) => {
    if (!target.dataset.preview) return;
    const download = new AbortController();
    URL.revokeObjectURL(place.querySelector("iframe")?.src);
    place.replaceChildren(remark("Loading…"));
    card.hidden = false;
    target.disabled = true;
    place.replaceChildren(...(await render(target.dataset.preview, download.signal).catch(() => [remark("The download was interrupted. Try again.")])));
    download.abort();
    target.disabled = false;
    card.scrollIntoView({ block: "nearest" });
  });
  document.addEventListener("dwd:changed", () => (card.hidden = true)); // another version may have been restored
}
