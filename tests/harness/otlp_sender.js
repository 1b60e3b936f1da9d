// Sends logs with the exporters of OpenTelemetry: node otlp_sender.js proto|http COUNT. The variables OTEL_* configure
// them, and MQTT_JS names the folder with node_modules.
const path = require('path');
const load = (name) => require(path.join(process.env.MQTT_JS, 'node_modules', '@opentelemetry', name));

const { OTLPLogExporter } = load(`exporter-logs-otlp-${process.argv[2]}`);
const { BatchLogRecordProcessor, LoggerProvider } = load('sdk-logs');
const { resourceFromAttributes } = load('resources');
const { diag, DiagConsoleLogger, DiagLogLevel, ROOT_CONTEXT, trace } = load('api');

diag.setLogger(new DiagConsoleLogger(), DiagLogLevel.WARN);
const provider = new LoggerProvider({
  resource: resourceFromAttributes({ 'service.name': 'shop/cart', 'host.name': 'web-1' }),
  processors: [new BatchLogRecordProcessor({ exporter: new OTLPLogExporter() })],
});
const context = trace.setSpanContext(ROOT_CONTEXT, {
  traceId: '5b8efff798038103d269b633813fc60c',
  spanId: 'eee19b7ec3c1b174',
  traceFlags: 1,
});
const logger = provider.getLogger('checkout', '1.2');
for (let number = 0; number < Number(process.argv[3]); ++number) {
  logger.emit({
    timestamp: [1700000000, 5000000],
    severityNumber: 17,
    severityText: 'ERROR',
    body: 'grün\n"two"',
    attributes: { number, share: 0.5, paid: false, tags: ['a', 'b'] },
    context,
  });
}
provider.shutdown();
