// Does a user's and an operator's tasks in the console, in an unmodified Firefox, through WebDriver BiDi.
// Its argument is a JSON file with the fields below. It exits with an error at the first step that fails.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import puppeteer from "puppeteer-core";

const { program, origin, operator, user, key, directory, pictures } = JSON.parse(readFileSync(process.argv[2]));
const browser = await puppeteer.launch({
  browser: "firefox",
  executablePath: program,
  acceptInsecureCerts: true,
  timeout: 120_000,
  extraPrefsFirefox: {
    "app.normandy.enabled": false,
    "app.update.disabledForTesting": true,
    "browser.download.dir": directory,
    "browser.download.folderList": 2,
    "browser.region.network.url": "",
    "datareporting.healthreport.uploadEnabled": false,
    "datareporting.policy.dataSubmissionEnabled": false,
    "network.captive-portal-service.enabled": false,
    "network.connectivity-service.enabled": false,
    "network.dns.forceResolve": "127.0.0.1", // whatever else it asks for stays on this machine
    "network.proxy.type": 0,
    "network.trr.mode": 5,
    "toolkit.telemetry.enabled": false,
  },
});
const tab = await browser.newPage(), faults = [];
tab.setDefaultTimeout(60_000);
tab.on("pageerror", (error) => faults.push(error.message));
tab.on("dialog", (dialog) => dialog.accept());

const find = (tag, text) => tab.waitForSelector(`::-p-xpath(//${tag}[normalize-space()="${text}"])`);
const press = async (text, options) => (await find("button", text)).click(options);
const follow = async (tag, text) => Promise.all([tab.waitForNavigation(), (await find(tag, text)).click()]);
const expectText = (selector, text) =>
  tab.waitForFunction((selector, text) => document.querySelector(selector)?.textContent.includes(text), { polling: 100 }, selector, text);
const picture = (name) => pictures && tab.screenshot({ path: `${pictures}/firefox-${name}.png` });

async function readDownload(name) {
  for (let attempt = 0; attempt < 600; attempt++, await pause(100)) {
    try {
      const text = readFileSync(`${directory}/${name}`, "utf8");
      if (text) return text;
    } catch {} // it has not begun yet
  }
}

async function signIn(name, secret) {
  await tab.goto(`${origin}/ui`);
  await tab.type("[name=user]", name);
  await tab.type("[name=key]", secret);
  await follow("button", "Sign in");
}

async function workAsUser() {
  await signIn(user, key);
  await tab.type("[name=name]", "firefox");
  await follow("button", "Create bucket");
  for (const name of ["first", "second"]) {
    writeFileSync(`${directory}/../${name}.txt`, name);
    await (await tab.$("[type=file]")).uploadFile(`${directory}/../${name}.txt`);
    await expectText("#part-keys", `${name}.txt`);
    if (name === "first") await tab.click("input[form=selection][name]");
  }
  await expectText("#selection", "Delete 1 object");
  await picture("folder");
  await tab.click("a[download]");
  assert.equal(await readDownload("first.txt"), "first");
  await follow("a", "first.txt");
  await press("Create link");
  await expectText("#secret", "X-Amz-Signature");
  await follow("a", "Shared links");
  await press("Revoke");
  await expectText("main", "You have no valid links");
  await follow("a", "Access keys");
  await press("Create key", { count: 2 });
  await expectText("#secret", "AWS_SECRET_ACCESS_KEY");
  await tab.goto(`${origin}/ui/buckets/firefox`);
  await tab.evaluate(() => dwd.request("POST", "/ui/sign-out"));
  await tab.click("a[download]");
  await expectText("#outage", "Sign in again");
}

async function workAsOperator() {
  await signIn(...operator);
  await tab.waitForSelector("#link[data-state=live]");
  await expectText(".losses", "Data is lost");
  await picture("overview");
  await tab.goto(`${origin}/ui/buckets/firefox/settings`);
  await tab.type("[name=since]", "ten minutes");
  await press("Plan undo…");
  await expectText("#toasts", "ten minutes");
  await tab.type("[name=objects]", "7");
  await follow("button", "Save quota");
  await expectText("#toasts", "Saved the quota");
}

try {
  await tab.setViewport({ width: 1280, height: 800 });
  await workAsUser();
  await workAsOperator();
  assert.deepEqual(faults, []);
} finally {
  await browser.close();
}
