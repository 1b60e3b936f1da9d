// Connects MQTT.js in headless Chromium to each URL of the arguments, and prints a JSON list: for each URL the message that
// the client has sent to itself, or "closed". MQTT_JS names the folder with node_modules.
const http = require('node:http');
const path = require('node:path');
const { chromium } = require(path.join(__dirname, '../../appliance/dashboard/node_modules/playwright-core'));

function echo(url) {
  return new Promise((resolve) => {
    const client = mqtt.connect(url, { reconnectPeriod: 0, connectTimeout: 120000 });
    client.on('connect', () => client.subscribe(client.options.clientId, () => client.publish(client.options.clientId, 'echo')));
    client.on('message', (topic, payload) => resolve(payload.toString()));
    client.on('error', () => resolve('closed'));
    client.on('close', () => resolve('closed'));
  });
}

async function main([executablePath, ...urls]) {
  const browser = await chromium.launch({ executablePath, args: ['--disable-gpu', '--ignore-certificate-errors'], timeout: 600000 });
  // A listener admits an anonymous page only from localhost.
  const site = http.createServer((request, response) => response.setHeader('Content-Type', 'text/html').end());
  try {
    await new Promise((resolve) => site.listen(0, '127.0.0.1', resolve));
    const page = await browser.newPage();
    page.setDefaultTimeout(120000);
    await page.goto(`http://127.0.0.1:${site.address().port}/`);
    await page.addScriptTag({ path: path.join(process.env.MQTT_JS, 'node_modules/mqtt/dist/mqtt.min.js') });
    const results = [];
    for (const url of urls) results.push(await page.evaluate(echo, url));
    console.log(JSON.stringify(results));
  } finally {
    await browser.close();
    site.close();
  }
}

main(process.argv.slice(2));
