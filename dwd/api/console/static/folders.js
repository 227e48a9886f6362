// Deletes a user's folder: counts its objects, asks for confirmation, and deletes them page by page.
"use strict";
{
  const FAILURES_SHOWN = 3;
  const box = document.getElementById("deletion"), note = box.querySelector("p"), stop = box.querySelector("button");
  let running = null;

  async function* postPages(address, query = {}) {
    let after = "";
    do {
      running.signal.throwIfAborted();
      const page = await dwd.request("POST", `${address}&${new URLSearchParams({ ...query, after })}`);
      if (!page.ok) throw new Error(page.message);
      yield page;
      after = page.after;
    } while (after);
  }

  function show(tone, text) {
    Object.assign(box, { hidden: false, className: `notice row apart ${tone}` });
    note.textContent = text;
  }

  async function deleteFolder({ name, countAddress, deleteAddress, effect }) {
    let counted = 0, newest = 0, deleted = 0, failed = 0, reasons = [];
    const describe = (total) =>
      `Deleted ${deleted.toLocaleString("en")} of ${dwd.counted(total, "object")} in ${name}.` +
      (failed ? ` ${dwd.counted(failed, "object")} not deleted: ${reasons.join("; ")}${failed > reasons.length ? "; …" : "."}` : "");
    show("info", `Counting the objects in ${name}…`);
    box.scrollIntoView({ block: "nearest" });
    try {
      for await (const page of postPages(countAddress)) {
        counted += page.objects;
        newest = Math.max(newest, page.newest);
      }
      if (!confirm(`Delete ${name} with ${dwd.counted(counted, "object")}, subfolders included? ${effect}`)) {
        box.hidden = true;
        return;
      }
      show("info", describe(counted));
      for await (const page of postPages(deleteAddress, { newest })) {
        deleted += page.deleted;
        failed += page.failures.length;
        reasons = [...reasons, ...page.failures].slice(0, FAILURES_SHOWN);
        counted = Math.max(counted, deleted + failed);
        show("info", describe(counted));
      }
      const gone = counted - deleted - failed;
      show(failed ? "bad" : "good", describe(counted) + (gone ? ` ${dwd.counted(gone, "object")} no longer existed.` : ""));
    } catch (error) {
      show("bad", `${counted ? describe(counted) : "Nothing was deleted."} ${error.message}`);
    }
  }

  document.addEventListener("click", async ({ target }) => {
    if (!target.dataset.deleteAddress) return;
    if (running) return dwd.toast("Wait until the other folder is deleted.", true);
    running = new AbortController();
    stop.hidden = false;
    await deleteFolder(target.dataset);
    running = null;
    stop.hidden = true;
    document.dispatchEvent(new Event("dwd:changed"));
  });
  stop.onclick = () => running.abort(new Error("Stopped before the rest."));
  addEventListener("beforeunload", (event) => running && event.preventDefault());
}
