// Uploads files and folders into the folder that the page shows, a few at a time, each with its progress.
// The browser reads a file while it sends it, so its size costs no memory.
"use strict";
{
  const AT_ONCE = 2; // a browser has six connections to a node, and the live parts need one
  const READ_BYTES = 8 << 20;
  const ROWS_MAX = 50; // of waiting files, and of stored or cancelled ones
  const zone = document.getElementById("upload");
  const queue = [];
  const backlog = []; // files that have no row yet, since a folder can have very many
  const counts = { all: 0, good: 0, bad: 0, plain: 0 };
  let running = 0;
  let walks = 0; // dropped folders that are still being read
  let batch = new AbortController();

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

  function showTotal() {
    const total = zone.querySelector("#upload-total"), left = counts.all - counts.good - counts.bad - counts.plain;
    const others = [[counts.bad, "failed"], [counts.plain, "cancelled"], [left, "to go"]].filter(([count]) => count);
    const stored = `Stored ${counts.good.toLocaleString("en")} of ${dwd.counted(counts.all, "object")}`;
    total.querySelector("b").textContent = [stored, ...others.map(([count, word]) => `${count.toLocaleString("en")} ${word}`)].join(", ") + (walks ? "…" : ".");
    total.querySelector("button").hidden = !left && !walks;
    total.hidden = false;
  }

  // `open` returns the file, or a promise of it.
  function add(path, open, replaces = zone.querySelector("[name=replace]").checked) {
    counts.all += 1;
    backlog.push({ path, open, replaces });
    next();
  }

  // Adds a dropped file, or all that is in a dropped folder. An empty folder becomes a folder marker.
  async function addEntry(entry, path, replaces, signal) {
    if (signal.aborted) return;
    if (entry.isFile) return add(path, () => new Promise((done, fail) => entry.file(done, fail)), replaces);
    const reader = entry.createReader(), readSome = () => new Promise((done, fail) => reader.readEntries(done, fail));
    try {
      let children = await readSome();
      if (!children.length && !signal.aborted) add(`${path}/`, () => new Blob([], { type: "application/x-directory" }), false);
      for (; children.length; children = await readSome()) {
        for (const child of children) await addEntry(child, `${path}/${child.name}`, replaces, signal);
      }
    } catch (error) {
      add(`${path}/`, () => Promise.reject(error));
    }
  }

  async function addDropped(item) {
    const entry = item.webkitGetAsEntry(), file = item.getAsFile();
    if (!entry?.isDirectory) return file && add(file.name, () => file);
    walks += 1;
    await addEntry(entry, entry.name, zone.querySelector("[name=replace]").checked, batch.signal);
    walks -= 1;
    showTotal();
  }

  function addChosen({ target }) {
    for (const file of target.files) add(file.webkitRelativePath || file.name, () => file);
    target.value = "";
  }

  function cancelAll() {
    batch.abort();
    batch = new AbortController();
    counts.plain += backlog.splice(0).length;
    for (const button of [...zone.querySelectorAll("li button")].reverse()) button.click(); // waiting ones first
    showTotal();
  }

  function addRow({ path, open, replaces }) {
    const bar = element("progress", { className: "bar", max: 1, value: 0, ariaLabel: `Upload of ${path}` });
    const note = element("span", { className: "muted", textContent: "waiting" });
    const cancel = element("button", { type: "button", textContent: "Cancel" });
    const row = element("li");
    row.append(element("bdi", { textContent: path }), bar, note, cancel);
    zone.querySelector("ul").append(row);

    const request = new XMLHttpRequest();
    const reading = new AbortController();
    const replace = replaces ? "&replace=yes" : "";
    function end(tone, text) {
      row.dataset.state = tone;
      bar.classList.add(tone);
      note.className = `toned ${tone}`;
      note.textContent = text;
      cancel.remove();
      counts[tone] += 1;
      const finished = zone.querySelectorAll("li[data-state]:not([data-state=bad])");
      if (finished.length > ROWS_MAX) finished[0].remove();
      showTotal();
    }
    async function send() {
      running += 1;
      try {
        const file = await open();
        request.open("PUT", `${zone.dataset.address}?key=${zone.dataset.folder}${encodeURIComponent(path)}${replace}`);
        request.setRequestHeader("X-CSRF-Token", dwd.csrfToken);
        if ("checksum" in zone.dataset) request.setRequestHeader("X-Amz-Checksum-CRC32", await computeChecksum(file, note, reading.signal));
        reading.signal.throwIfAborted();
        request.send(file);
      } catch {
        if (reading.signal.aborted) end("plain", "cancelled");
        else end("bad", "This cannot be read.");
        request.onloadend();
      }
    }
    request.upload.onprogress = ({ loaded, total }) => {
      bar.value = total ? loaded / total : 1;
      note.textContent = loaded < total ? `${Math.floor((100 * loaded) / total)} %` : "storing";
    };
    request.onload = () => {
      const { ok, code, message } = dwd.readAnswer(request.status, request.responseText);
      const folderExists = path.endsWith("/") && code === "objects.precondition_failed";
      if (!ok && !folderExists) return end("bad", message.replaceAll("`", ""));
      bar.value = 1;
      end("good", "stored");
    };
    request.onerror = () => end("bad", "Interrupted. Check whether it was stored.");
    request.onabort = () => end("plain", bar.value < 1 ? "cancelled" : "Cancelled after sending. Check whether it was stored.");
    request.onloadend = () => {
      running -= 1;
      next();
      if (!running) document.dispatchEvent(new Event("dwd:changed"));
    };
    cancel.onclick = () => {
      reading.abort();
      if (!queue.includes(send)) return request.abort();
      queue.splice(queue.indexOf(send), 1);
      end("plain", "cancelled");
    };
    queue.push(send);
  }

  function next() {
    while (queue.length < ROWS_MAX && backlog.length) addRow(backlog.shift());
    while (running < AT_ONCE && queue.length) queue.shift()();
    showTotal();
  }

  if (zone) {
    const folderInput = element("input", { type: "file", webkitdirectory: true, onchange: addChosen });
    zone.querySelector("[type=file]").onchange = addChosen;
    zone.querySelector("#choose-folder").onclick = () => folderInput.click();
    zone.querySelector("#upload-total button").onclick = cancelAll;
    zone.ondragover = (event) => {
      event.preventDefault();
      zone.classList.add("over");
    };
    zone.ondragleave = () => zone.classList.remove("over");
    zone.ondrop = (event) => {
      event.preventDefault();
      zone.classList.remove("over");
      [...event.dataTransfer.items].forEach(addDropped);
    };
    addEventListener("beforeunload", (event) => (running || walks) && event.preventDefault());
  }
}
