import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

/** Operates the dashboard by the roles and labels that a screen reader presents, and records everything suspicious. */
export class User {
  #incidents = [];
  #host;
  #timeoutMs;

  constructor(page, pictures) {
    this.page = page;
    this.pictures = pictures;
    this.main = page.locator("main");
    this.dialog = page.locator("dialog");
    const checkHost = (request) => {
      if (new URL(request.url()).host !== this.#host) this.#incidents.push(`request to ${request.url()}`);
    };
    page.on("request", checkHost);
    page.on("websocket", checkHost);
    page.on("pageerror", (error) => this.#incidents.push(error.stack));
    page.on("console", (message) => {
      if (/Content.Security.Policy/.test(message.text())) this.#incidents.push(message.text());
    });
    page.on("dialog", (dialog) => {
      if (dialog.type() !== "beforeunload") this.#incidents.push(`injected script: ${dialog.message()}`);
      return dialog.accept();
    });
  }

  setTimeout(milliseconds) {
    this.#timeoutMs = milliseconds;
    this.page.setDefaultTimeout(milliseconds);
  }

  /** Fails after a request to another host, a violation of the Content-Security-Policy, or an exception of the page. */
  assertUndisturbed() {
    assert.deepEqual(this.takeIncidents(), []);
  }

  takeIncidents() {
    return this.#incidents.splice(0);
  }

  /** Returns the text of the page, and closes a dialog that would block the next test. */
  async describeFailure(step) {
    const text = await this.page.innerText("body");
    await this.photograph(`failed-${step}`);
    await this.page.keyboard.press("Escape");
    return [...this.takeIncidents(), text.replace(/\s+/g, " ").slice(0, 3000)].join("\n");
  }

  async load(url) {
    await this.page.goto("about:blank");
    this.#host = new URL(url).host;
    await this.page.goto(url);
  }

  /** Goes to a view, and waits until it has its data. */
  async visit(view, query) {
    const hash = `#/${view}${query ? `?${new URLSearchParams(query)}` : ""}`;
    await this.page.evaluate(async (hash) => {
      if (location.hash === hash) return;
      location.hash = hash;
      await new Promise((resolve) => addEventListener("hashchange", () => setTimeout(resolve), { once: true }));
    }, hash);
    await this.misses(this.page.locator("[aria-busy=true]"));
  }

  card(name) {
    return this.main.locator(`section[aria-label="${name}"]`);
  }

  row(text, within = this.main) {
    return within.locator("tbody tr").filter({ hasText: text }).first();
  }

  sees(text, within = this.page.locator("body")) {
    return within.filter({ hasText: text }).first().waitFor();
  }

  misses(locator) {
    return locator.first().waitFor({ state: "detached" });
  }

  press(label, within = this.page) {
    return within.getByRole("button", { name: new RegExp(`^${label}(:|$)`) }).click();
  }

  /** Fills fields by their labels. `true` checks a box, and `{ label }` selects an option. */
  async fill(fields, within = this.main) {
    for (const [label, value] of Object.entries(fields)) {
      const field = within.getByLabel(label, { exact: value !== true }).and(within.locator("input, select, textarea"));
      if (value === true) await field.check();
      else if (typeof value === "string") await field.fill(value);
      else await field.selectOption(value);
    }
  }

  /** Submits a form, and waits until it is gone. Repeats this while a busy machine leaves the cluster without quorum. */
  async submit(label, within) {
    const button = within.getByRole("button", { name: label, exact: true });
    const alert = within.locator("form [role=alert]");
    await button.click();
    await this.until(async () => {
      const [error] = await alert.allInnerTexts();
      if (error) {
        assert.match(error, /quorum|too new|not respond|at this moment/i);
        await sleep(1000);
        await button.click();
      }
      return (await button.count()) === 0;
    });
  }

  /** Presses the button of an action, fills its dialog, and confirms it. */
  async act(label, within = this.main, fields = {}) {
    await this.press(label, within);
    await this.fill(fields, this.dialog);
    await this.submit(label, this.dialog);
  }

  /** Presses the Copy button of a text, and returns the content of the clipboard. */
  async copy(label) {
    await this.page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
    await this.press(`Copy: ${label}`);
    await this.sees("Copied");
    return this.page.evaluate(() => navigator.clipboard.readText());
  }

  async removeRow(text) {
    await this.act("Remove", this.row(text));
    await this.misses(this.row(text));
  }

  async until(condition) {
    const deadline = Date.now() + this.#timeoutMs;
    while (!(await condition())) {
      assert.ok(Date.now() < deadline, `timeout: ${condition}`);
      await sleep(200);
    }
  }

  async photograph(name, options) {
    if (this.pictures)
      await this.page.screenshot({ path: `${this.pictures}/${name}.png`, caret: "initial", ...options });
  }
}
