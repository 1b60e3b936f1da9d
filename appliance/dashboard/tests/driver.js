// Runs steps in one headless Chromium, for tests/harness/chromium.py, which starts and disturbs the nodes.
// Each line of the input is {"step", "arguments", "timeout_ms"}; each line of the output is {"result"} or {"error"}.
import { createInterface } from "node:readline";
import { chromium } from "playwright-core";
import * as access from "./access.js";
import * as appearance from "./appearance.js";
import * as broker from "./broker.js";
import * as cluster from "./cluster.js";
import * as conditions from "./conditions.js";
import * as configuration from "./configuration.js";
import * as events from "./events.js";
import * as fleet from "./fleet.js";
import * as outcomes from "./outcomes.js";
import * as session from "./session.js";
import * as tables from "./tables.js";
import * as tasks from "./tasks.js";
import * as timing from "./timing.js";
import * as verdicts from "./verdicts.js";
import { User } from "./user.js";

const steps = {
  ...access,
  ...appearance,
  ...broker,
  ...cluster,
  ...conditions,
  ...configuration,
  ...events,
  ...fleet,
  ...outcomes,
  ...session,
  ...tables,
  ...tasks,
  ...timing,
  ...verdicts,
};
const [executablePath, pictures] = process.argv.slice(2);

const browser = await chromium.launch({
  executablePath,
  args: ["--disable-gpu", "--disable-quic", "--disable-lcd-text", "--ignore-certificate-errors"],
  timeout: 600_000,
});
// Not UTC, so that a time of the node that is shown unconverted differs from the others.
const page = await browser.newPage({ viewport: appearance.DESKTOP, locale: "en-GB", timezoneId: "Asia/Tokyo" });
const user = new User(page, pictures);

for await (const line of createInterface({ input: process.stdin })) {
  const order = JSON.parse(line);
  user.setTimeout(order.timeout_ms);
  try {
    const result = await steps[order.step](user, ...order.arguments);
    user.assertUndisturbed();
    console.log(JSON.stringify({ result }));
  } catch (error) {
    console.log(JSON.stringify({ error: `${error.stack}\n${await user.describeFailure(order.step)}` }));
  }
}
await browser.close();
