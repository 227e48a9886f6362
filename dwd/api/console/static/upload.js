// Uploads files into the folder that the page shows, a few at a time, each with its progress.
// The browser reads a file while it sends it, so its size costs no memory.
"use strict";
{
  const AT_ONCE = 2; // a browser has six connections to a node, and the live parts need one
  const READ_BYTES = 8 << 20;
  const zone = document.getElementById("upload");
  const queue = [];
  let running = 0;

  function element(tag, properties) {
    return Object.assign(document.createElement(tag), properties);
  }

  const CRC_TABLE = Int32Array.from({ length: 256 }, (_, crc) => {
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
    return crc;
  });

  function updateCrc(crc, bytes) {
    for (let at = 0; at < bytes.length; at++) crc = (crc >>> 8) ^ CRC_TABLE[(crc ^ bytes[at]) & 255];
    return crc;
  }

  // Returns the file's CRC32 in Base64.
  async function computeChecksum(file, note, signal) {
    let crc = -1;
    for (let at = 0; at < file.size; at += READ_BYTES) {
      note.textContent = `reading, ${Math.floor((100 * at) / file.size)} %`;
      crc = updateCrc(crc, new Uint8Array(await file.slice(at, at + READ_BYTES).arrayBuffer()));
      signal.throwIfAborted();
    }
    return btoa(String.fromCharCode(...[24, 16, 8, 0].map((shift) => (~crc >>> shift) & 255)));
  }

  function add(file) {
    const bar = element("progress", { className: "bar", max: 1, value: 0, ariaLabel: `Upload of ${file.name}` });
    const note = element("span", { className: "muted", textContent: "waiting" });
    const cancel = element("button", { type: "button", textContent: "Cancel" });
    const row = element("li");
    row.append(element("bdi", { textContent: file.name }), bar, note, cancel);
    zone.querySelector("ul").append(row);

    const request = new XMLHttpRequest();
    const reading = new AbortController();
    const replace = zone.querySelector("[name=replace]").checked ? "&replace=yes" : "";
    function end(tone, text) {
      row.dataset.state = tone;
      bar.classList.add(tone);
      note.className = `toned ${tone}`;
      note.textContent = text;
      cancel.remove();
    }
    async function send() {
      running += 1;
      request.open("PUT", `${zone.dataset.address}?key=${zone.dataset.folder}${encodeURIComponent(file.name)}${replace}`);
      request.setRequestHeader("X-CSRF-Token", dwd.csrfToken);
      try {
        if ("checksum" in zone.dataset) request.setRequestHeader("X-Amz-Checksum-CRC32", await computeChecksum(file, note, reading.signal));
      } catch {
        if (reading.signal.aborted) end("plain", "cancelled");
        else end("bad", "This file cannot be read, or it is a folder.");
        return request.onloadend();
      }
      request.send(file);
    }
    request.upload.onprogress = ({ loaded, total }) => {
      bar.value = total ? loaded / total : 1;
      note.textContent = loaded < total ? `${Math.floor((100 * loaded) / total)} %` : "storing";
    };
    request.onload = () => {
      if (request.status !== 204) return end("bad", refusal(request));
      bar.value = 1;
      end("good", "stored");
    };
    request.onerror = () => end("bad", "Interrupted, or this is a folder. Check whether it was stored.");
    request.onabort = () => end("plain", bar.value < 1 ? "cancelled" : "Cancelled after sending. Check whether it was stored.");
    request.onloadend = () => {
      running -= 1;
      next();
      if (!running) document.dispatchEvent(new Event("dwd:uploaded"));
    };
    cancel.onclick = () => {
      reading.abort();
      if (!queue.includes(send)) return request.abort();
      queue.splice(queue.indexOf(send), 1);
      end("plain", "cancelled");
    };
    queue.push(send);
    next();
  }

  function refusal(request) {
    const isOurs = request.getResponseHeader("Content-Type") === "application/json";
    return isOurs ? JSON.parse(request.responseText).message.replaceAll("`", "") : `Upload failed with status ${request.status}.`;
  }

  function next() {
    while (running < AT_ONCE && queue.length) queue.shift()();
  }

  if (zone) {
    zone.querySelector("[type=file]").onchange = ({ target }) => {
      [...target.files].forEach(add);
      target.value = "";
    };
    zone.ondragover = (event) => {
      event.preventDefault();
      zone.classList.add("over");
    };
    zone.ondragleave = () => zone.classList.remove("over");
    zone.ondrop = (event) => {
      event.preventDefault();
      zone.classList.remove("over");
      [...event.dataTransfer.files].forEach(add);
    };
    addEventListener("beforeunload", (event) => running && event.preventDefault());
  }
}
