// Measurements for `tools/dev bench dashboard`. The page takes the times, so they exclude the remote control.

/** Runs in the page. `painted(selector)` returns the time after the first frame that has such an element. */
function installStopwatch() {
  window.painted = (selector) =>
    new Promise((resolve) => {
      const observer = new MutationObserver(() => {
        if (!document.querySelector(selector)) return;
        observer.disconnect();
        requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
      });
      observer.observe(document, { subtree: true, childList: true, attributes: true });
    });
  window.firstContent = window.painted(location.hash === "#/fleet" ? "tbody tr" : ".map");
}

/** Runs in the page. Returns the milliseconds from a click, or from a change of the address, to the painted data. */
async function timeResponse({ click, hash, shows }) {
  const painted = window.painted(`main:not(:has([aria-busy=true])) ${shows}`);
  const begun = performance.now();
  if (click) document.querySelector(click).click();
  else location.hash = hash;
  return (await painted) - begun;
}

/** Returns the milliseconds of each run by the name of the measurement, and the bytes of the files over the wire. */
export async function measures(user, url, lastClient, runs) {
  const { page } = user;
  const actions = {
    "list of clients": { hash: "#/clients", shows: ".pager" },
    "next page": { click: ".pager button:last-child", shows: ".pager" },
    "search in all sessions": { hash: `#/clients?search=${lastClient}`, shows: "tbody tr:only-child" },
    "one client": { click: "tbody a", shows: ".facts" },
    "list of subscriptions": { hash: "#/subscriptions", shows: ".pager" },
  };
  const times = { "first content": [] };
  const devtools = await page.context().newCDPSession(page);
  await page.addInitScript(installStopwatch);
  for (let run = 0; run < runs; run++) {
    await devtools.send("Network.clearBrowserCache");
    await user.load(url);
    times["first content"].push(await page.evaluate(() => window.firstContent));
    for (const [name, action] of Object.entries(actions)) {
      await page.evaluate(() => new Promise((resolve) => setTimeout(resolve, 300))); // A user looks before the next click.
      (times[name] ??= []).push(await page.evaluate(timeResponse, action));
    }
  }
  const sizes = await page.evaluate(() =>
    performance
      .getEntries()
      .filter(({ name }) => !name.includes("/api/"))
      .map(({ transferSize }) => transferSize ?? 0),
  );
  return { times, bytes: sizes.reduce((sum, size) => sum + size) };
}

/** Returns the milliseconds of each run until the fleet page has painted its rows, from an empty cache. */
export async function measuresFleet(user, url, runs) {
  const devtools = await user.page.context().newCDPSession(user.page);
  await user.page.addInitScript(installStopwatch);
  const times = [];
  for (let run = 0; run < runs; run++) {
    await devtools.send("Network.clearBrowserCache");
    await user.load(new URL("#/fleet", url).href);
    times.push(await user.page.evaluate(() => window.firstContent));
  }
  return times;
}
