"""Folders, sorting, local times and previews, in a real browser."""

import os
import zlib
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from zipfile import ZipFile

import pytest
from playwright.sync_api import expect

from dwd.api.console.formats import url
from tests.console.chromium import chromium, examine
from tests.console.company import running_company
from tests.support.daemons.harness import until
from tests.support.fakes.iam import policy

pytestmark = [pytest.mark.campaign, pytest.mark.integration]
SETTINGS = '[gateway]\nworkers = 1\n[s3]\npublic_url = "https://files.example.org/"\n'
ACTION = b"<</S/JavaScript/JS(app.alert(1))>>"


@pytest.fixture(scope="module")
def company(tmp_path_factory):
    with running_company(tmp_path_factory.mktemp("company"), SETTINGS) as made:
        denial = policy(
            ("Deny", "GetObject", "homes/*/secret"), ("Deny", "DeleteObject", "homes/*/held"), Principal={"AWS": "ann"}
        )
        made.s3.put_bucket_policy(Bucket="homes", Policy=denial)
        yield made


@pytest.fixture(scope="module")
def tabs(company):
    token = company.do("token", "create", "olga", "--role=admin")
    logins, tabs, errors = {"user": company.create_key(), "operator": {"user": "olga", "key": token["secret"]}}, {}, []
    with chromium() as browser:
        for who, login in logins.items():
            tab = tabs[who] = browser.new_context(base_url=company.origin, timezone_id="Asia/Kolkata").new_page()
            tab.on("pageerror", lambda error: errors.append(str(error)))
            tab.goto("/ui/buckets")
            for name, value in login.items():
                tab.fill(f"[name={name}]", value)
            tab.press("[name=key]", "Enter")
            tab.wait_for_url("**/ui/buckets")
        yield tabs
    assert errors == []


def store(company, folder, objects):
    with ThreadPoolExecutor(8) as pool:
        list(
            pool.map(lambda name: company.s3.put_object(Bucket="homes", Key=folder + name, Body=objects[name]), objects)
        )


def list_names(company, folder):
    listed = company.s3.list_objects_v2(Bucket="homes", Prefix=folder).get("Contents", [])
    return [entry["Key"].removeprefix(folder) for entry in listed]


def drop(tab, path):
    box, session = tab.locator("#upload").bounding_box(), tab.context.new_cdp_session(tab)
    data = {"items": [], "files": [str(path)], "dragOperationsMask": 1}
    for kind in ("dragEnter", "dragOver", "drop"):
        session.send("Input.dispatchDragEvent", {"type": kind, "x": box["x"] + 400, "y": box["y"] + 8, "data": data})


def download(tab, link):
    with tab.expect_download() as saved:
        tab.get_by_role("link", name=link).click()
    with ZipFile(saved.value.path()) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def preview(company, tab, content):
    company.s3.put_object(Bucket="homes", Key="ann/shown", Body=content, ContentType="text/html")
    tab.goto(url("buckets", "homes", "object", key="ann/shown"))
    tab.get_by_role("button", name="Preview").click()
    return tab.locator(".preview")


@pytest.mark.parametrize("who", ["user", "operator"])
def test_uploaded_folder_comes_back_as_an_archive(company, tabs, tmp_path, who):
    tab, files = tabs[who], {"Plan/a #1+%.txt": b"a", "Plan/sub/large": os.urandom(5 << 20), "Plan/sub/none": b""}
    for name in ("sub", "empty"):
        (tmp_path / "Plan" / name).mkdir(parents=True)
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    tab.goto(url("buckets", "homes", prefix=f"ann/{who} é/"))
    with tab.expect_file_chooser() as chooser:
        tab.get_by_role("button", name="Choose Folder").click()
    chooser.value.set_files(tmp_path / "Plan")
    expect(tab.locator("#upload-total b")).to_have_text("Stored 3 of 3 objects.")
    drop(tab, tmp_path / "Plan")
    expect(tab.locator("#upload-total b")).to_have_text("Stored 4 of 7 objects, 3 failed.")
    assert download(tab, "Download folder Plan/") == {**files, "Plan/empty/": b""}
    store(company, f"ann/{who} é/", {"secret": b"s"})
    names = download(tab, "Download this folder")
    assert ("NOT-INCLUDED.txt" in names, f"{who} é/secret" in names) == (who == "user", who == "operator")
    assert examine(tab, f"folder upload {who}") == []


def test_large_folder_is_read_whole_and_can_be_cancelled(tabs, tmp_path):
    tab = tabs["user"]
    for number in range(230):
        (tmp_path / str(number)).touch()
    tab.goto(url("buckets", "homes", prefix="ann/cancelled/"))
    tab.route(lambda address: "upload?key=ann/cancelled" in address, lambda _route: None)
    drop(tab, tmp_path)
    expect(tab.locator("#upload-total b")).to_have_text("Stored 0 of 230 objects, 230 to go.")
    tab.get_by_role("button", name="Cancel all").click()
    expect(tab.locator("#upload-total b")).to_have_text("Stored 0 of 230 objects, 230 cancelled.")


def test_folder_deletion_accounts_for_every_object(company, tabs):
    tab, questions = tabs["user"], []
    store(company, "ann/work/", dict.fromkeys(["old/", "old/held", "older", *(f"old/a/{n}" for n in range(103))], b""))

    def write_and_accept(dialog):
        questions.append(dialog.message)
        store(company, "ann/work/", {"old/late": b""})
        dialog.accept()

    tab.goto(url("buckets", "homes", prefix="ann/work/"))
    tab.once("dialog", lambda dialog: dialog.dismiss())
    tab.get_by_label("Delete folder old/").click()
    expect(tab.locator("#deletion")).to_be_hidden()
    tab.once("dialog", write_and_accept)
    tab.get_by_label("Delete folder old/").click()
    expect(tab.locator("#deletion button")).to_be_hidden()
    assert "Deleted 104 of 106 objects in old/. 2 objects not deleted" in tab.inner_text("#deletion")
    assert "105 objects, subfolders included? Their versions are kept" in questions[0]
    assert list_names(company, "ann/work/") == ["old/held", "old/late", "older"]
    assert examine(tab, "folder deletion") == []


@pytest.mark.parametrize("who", ["user", "operator"])
def test_listing_is_sorted_and_filtered_with_local_times_and_public_links(company, tabs, who):
    tab = tabs[who]
    store(company, "ann/list/", {"a report": b"1", "b": b"22", "c REPORT": b"333"})
    tab.goto(url("buckets", "homes", prefix="ann/list/"))
    tab.get_by_role("link", name="Size").click()
    expect(tab.locator("a.document")).to_have_text(["c REPORT", "b", "a report"])
    tab.get_by_label("Name contains").fill("Repo")
    tab.get_by_role("button", name="Find").click()
    expect(tab.locator("a.document")).to_have_text(["c REPORT", "a report"])
    expect(time := tab.locator("td time").first).to_contain_text("+05:30")
    assert (
        datetime.fromisoformat(time.inner_text())
        == company.s3.head_object(Bucket="homes", Key="ann/list/c REPORT")["LastModified"]
    )
    tab.goto(url("buckets", "homes", "object", key="ann/list/b"))
    tab.get_by_role("button", name="Create link").click()
    expect(tab.locator("#secret")).to_contain_text("+05:30")
    link = tab.locator("#secret code").first.inner_text()
    assert link.startswith("https://files.example.org/homes/")
    proxied = link.replace("https://files.example.org", f"http://{company.node.s3}")
    assert tab.request.get(proxied, headers={"Host": "files.example.org"}).body() == b"22"


def test_previews_show_content_and_run_no_script(company, tabs):
    tab, script = tabs["operator"], "<script>localStorage.ran = 1</script>"
    expect(preview(company, tab, script.encode()).locator("pre")).to_have_text(script)
    svg = f'<svg xmlns="http://www.w3.org/2000/svg" width="1280" height="9">{script}</svg>'.encode()
    for image in (tab.screenshot(caret="initial"), svg):
        expect(preview(company, tab, image).locator("img")).to_have_js_property("naturalWidth", 1280)
    assert tab.evaluate("localStorage.ran") is None
    tab = tabs["user"]
    for content, remark in (
        (b"x" * 400_000, "first 256 KiB"),
        (bytes(9), "Only images"),
        (b"%PDF-1.4" + ACTION, "may contain a script"),
    ):
        expect(preview(company, tab, content).locator("p")).to_contain_text(remark)
    expect(preview(company, tab, tab.pdf()).locator("iframe")).to_be_visible()
    until(
        "the viewer has loaded",
        lambda: tab.title() and sum(frame.url.startswith("blob:") for frame in tab.frames) == 2,
        seconds=20,
    )


def test_pdf_check_finds_scripts_in_every_encoding(company, tabs):
    def pack(content, entries=b"/Filter/FlateDecode", start=b"\n"):
        data = zlib.compress(content * 20)
        return b"%b1 0 obj\n<</Type/ObjStm/N 1/First 4/Length %d%b>>\nstream\n%b\nendstream" % (
            start,
            len(data),
            entries,
            data,
        )

    preview(company, tab := tabs["user"], b"")
    harmless = [b"<</First 3 0 R/JSON(a)>>", pack(b"<</Type/Page>>"), b"/Encrypt 3 0 R"]
    suspect = [ACTION, b"/#4a#53 7 0 R", b"/JS%\n<61>", b"/XFA[", pack(ACTION), pack(b"a") + b"/Encrypt 3 0 R"]
    suspect += [pack(b"a", b"/Filter/LZWDecode"), pack(b"a", start=b"\n%"), pack(b"a")[:-14]]
    check = "(bytes) => dwd.mayHoldScript(Uint8Array.from(bytes))"
    assert [content for content in harmless + suspect if tab.evaluate(check, list(content))] == suspect


def test_access_pages_fit_every_screen(tabs):
    tab, faults = tabs["operator"], []
    for path in ("/ui/buckets/homes/access", "/ui/users/ann/access"):
        tab.goto(path)
        expect(tab.locator("tbody")).to_contain_text("ann/*")
        faults += examine(tab, path)
    assert faults == []
