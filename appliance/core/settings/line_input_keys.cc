#include "core/settings/line_input_keys.h"

#include <algorithm>
#include <set>

#include "codec/event/category_template.h"
#include "core/security/address.h"
#include "core/settings/rows.h"
#include "core/settings/written_secrets.h"

namespace ph::settings {
namespace {

// Files and revisions that were made with `config show` of release 0.2.0 have this value in each input. A node must
// still start with them.
constexpr Bytes kFormerRequestMax = 8_MiB;

const Table<LineInput>& input_table() {
  using Row = LineInput;
  static const Table<Row> table(
      "input", true, "Address at which programs and devices send lines. Routes select the lines by their category.",
      {
          text("name", &Row::name, "Name in status, metrics and alarms.").needed().like("\"web\""),
          choice<Row, InputProtocol, InputProtocol>(
              "protocol", &Row::protocol,
              {{"http", InputProtocol::http}, {"syslog", InputProtocol::syslog}, {"otlp", InputProtocol::otlp}},
              "http: POST /events/CATEGORY. syslog: RFC 5424 and RFC 3164. otlp: logs of OpenTelemetry, POST /v1/logs.")
              .needed(),
          text("bind", &Row::bind, "Address: \"host:port\" or \"[::]:port\".").needed().like("\"127.0.0.1:8080\""),
          choice<Row, std::optional<Transport>, Transport>(
              "transport", &Row::transport,
              {{"both", Transport::both}, {"tcp", Transport::tcp}, {"udp", Transport::udp}},
              "For syslog. Default: tcp with `tls`, otherwise both.")
              .like("\"udp\""),
          flag("tls", &Row::tls, "Use TLS with the certificate of [tls], or that of `cert`."),
          flag("insecure_plain", &Row::insecure_plain, "Allow listening without TLS on addresses other than loopback."),
          flag("proxy_protocol", &Row::proxy_protocol,
               "Every TCP connection begins with a PROXY header (version 1 or 2) from a load balancer, which contains "
               "the sender's address."),
          texts("proxies", &Row::proxies,
                "Addresses or networks of the load balancers. Other connections are closed, because they could claim "
                "any address. Required with proxy_protocol, except on a loopback address.")
              .like("[\"10.0.0.2\", \"10.0.1.0/24\"]"),
          text("cert", &Row::cert, "File with this input's certificate (PEM), in place of tls.cert.")
              .like("\"/etc/posthouse/tls/public.crt\""),
          text("key", &Row::key, "File with the private key of `cert` (PEM).")
              .like("\"/etc/posthouse/tls/public.key\""),
          text("ca", &Row::ca,
               "File with authorities (PEM). Each sender then needs a certificate of one of them; tls.crl applies.")
              .like("\"/etc/posthouse/tls/devices.crt\""),
          texts("allow_from", &Row::allow_from, "Addresses and networks of the senders. Default: all.")
              .like("[\"10.0.0.0/8\"]"),
          flag("allow_anonymous", &Row::allow_anonymous,
               "For http and otlp: allow an input without [[input.token]] and `ca` on addresses other than loopback."),
          text("category", &Row::category,
               "Category of the lines. syslog has the fields {host}, {program}, {facility}, {severity} and {peer}; "
               "otlp has {service} and {host}. Default: the input's name.")
              .like("\"syslog_{host}\""),
          integer("categories_max", &Row::categories_max, 1, 100'000,
                  "Maximum number of categories that the fields of `category` make within a day. Lines of further ones "
                  "get the input's name as their category. One of several tokens may make half of them."),
          choice<Row, MessageFormat, MessageFormat>(
              "format", &Row::format, {{"raw", MessageFormat::raw}, {"json", MessageFormat::json}},
              "For syslog. raw: the message as received. json: one JSON object with its fields."),
          size("line_max", &Row::line_max, 1_KiB, 4_MiB,
               "Maximum length of a line. syslog stores a longer message in pieces; with http and otlp it becomes a "
               "dead letter. Default: 64KiB for syslog, otherwise 1MiB.")
              .like("\"256KiB\""),
          size("request_max", &Row::request_max, 1_KiB, 64_MiB,
               "For http and otlp: maximum size of a body, before and after its decompression."),
          duration("request_timeout", &Row::request_timeout, 1s, std::chrono::hours(1),
                   "For http and otlp: time in which a head must arrive, and then its body, without its waits for "
                   "memory. An idle connection stays for as long."),
          size("memory_max", &Row::memory_max, 1_MiB, 4_GiB,
               "Memory for lines that are not yet on disk; http and otlp use as much again for bodies. When it is used "
               "up, connections wait, and datagrams are dropped and counted."),
          integer("connections_max", &Row::connections_max, 1, 100'000,
                  "Maximum number of connections. Further ones are refused."),
          duration("idempotency_ttl", &Row::idempotency_ttl, 1s, 30 * kDay,
                   "For http and otlp: time for which the Idempotency-Key of a stored request is remembered."),
          integer("idempotency_keys_max", &Row::idempotency_keys_max, 1, 100'000'000,
                  "Maximum number of these keys. Beyond it, the oldest ones are forgotten early and counted."),
      },
      {"token"});
  return table;
}

const Table<InputToken>& input_token_table() {
  static const Table<InputToken> table(
      "input.token", true,
      "A sender of an input with the protocol http or otlp. If an input has tokens, each request needs one.",
      {
          text("name", &InputToken::name, "Name of the sender.").needed().like("\"shop\""),
          secret("secret", &InputToken::secret,
                 "Sent as `Authorization: Bearer SECRET`, or as the password of Basic authentication. A reload reads "
                 "the file again.")
              .needed()
              .like("{ file = \"/etc/posthouse/shop.token\" }"),
          texts("categories", &InputToken::categories, "Patterns for the categories that it may send. Default: all.")
              .like("[\"clicks\", \"shop_*\"]"),
      });
  return table;
}

/// Returns true if the key has an effect with this protocol.
bool input_uses_key(InputProtocol protocol, std::string_view key) {
  if (key == "transport" || key == "format") return protocol == InputProtocol::syslog;
  if (key == "category" || key == "categories_max") return protocol != InputProtocol::http;
  const bool of_requests =
      key == "token" || key == "allow_anonymous" || key.starts_with("request_") || key.starts_with("idempotency_");
  return !of_requests || protocol != InputProtocol::syslog;
}

/// The settings that `config show` prints have all keys, so a key with its default value is no error.
void check_input_keys(const LineInput& input, const At& at, Diagnostics& out) {
  const LineInput fallback;
  const std::pair<std::string_view, bool> changed[] = {
      {"transport", input.transport.value_or(Transport::tcp) != Transport::tcp},
      {"format", input.format != fallback.format},
      {"category", !input.category.empty() && input.category != input.name},
      {"categories_max", input.categories_max != fallback.categories_max},
      {"token", !input.tokens.empty()},
      {"allow_anonymous", input.allow_anonymous},
      {"request_max", input.request_max != fallback.request_max && input.request_max != kFormerRequestMax},
      {"request_timeout", input.request_timeout != fallback.request_timeout},
      {"idempotency_ttl", input.idempotency_ttl != fallback.idempotency_ttl},
      {"idempotency_keys_max", input.idempotency_keys_max != fallback.idempotency_keys_max}};
  for (const auto& [key, set] : changed)
    if (set && !input_uses_key(input.protocol, key))
      out.error(at.place(key), "`" + std::string(key) +
                                   "` has no effect with `protocol = " + in_quotes(name_of(input.protocol)) + "`");
}

void check_input_tls(const LineInput& input, const At& at, bool has_tls_table, Diagnostics& out) {
  if (input.tls && !has_tls_table && input.cert.empty())
    out.error(at.place("tls"), "`tls = true` needs a [tls] table with ca, cert and key",
              "or `cert` and `key` in this table");
  if (input.cert.empty() != input.key.empty())
    out.error(at.place(input.cert.empty() ? "key" : "cert"), "`cert` and `key` belong together");
  for (const std::string key : {"ca", "cert", "key"}) {
    const Value* path = at.value(key);
    if (path && !input.tls) out.error(path->place, "`" + key + "` needs `tls = true`");
    if (path && path->is(Value::Kind::string) && !path->text.starts_with('/'))
      out.error(path->place, "`input." + key + "` must be an absolute path");
  }
  if (input.tls && input.transport != Transport::tcp)
    out.error(at.place("transport"), "UDP has no TLS", "write a second [[input]] for datagrams");
}

/// An empty list would mean "all", which is wider than written.
void refuse_empty_list(const At& at, std::string_view key, Diagnostics& out) {
  if (const Value* list = at.value(key); list && list->is(Value::Kind::array) && list->items.empty())
    out.error(list->place, "`" + std::string(key) + "` is empty", "without the key, all are permitted");
}

WrittenSecret secret_of(const InputToken& token, const At& row) {
  return {token.secret.text, row.place("secret"), "the secret of token " + in_quotes(token.name),
          R"({ file = "path" })"};
}

void check_input_access(const LineInput& input, const At& at, const ValueChecks& checks, Diagnostics& out) {
  if (input.proxy_protocol && input.transport == Transport::udp)
    out.error(at.place("proxy_protocol"), "`proxy_protocol` has no effect with `transport = \"udp\"`");
  refuse_empty_list(at, "allow_from", out);
  for (size_t i = 0; i < input.allow_from.size(); ++i)
    if (!security::parse_network(input.allow_from[i]))
      out.error(at.item("allow_from", i), in_quotes(input.allow_from[i].substr(0, 80)) + " is no address or network",
                "write \"10.1.2.3\", \"10.0.0.0/8\" or \"2001:db8::/32\"");
  if (input.allow_anonymous && !input.tokens.empty())
    out.error(at.place("allow_anonymous"), "`allow_anonymous` and [[input.token]] contradict each other");
  std::set<std::string> names;
  for (size_t i = 0; i < input.tokens.size(); ++i) {
    const InputToken& token = input.tokens[i];
    const At row = at.row("token", i);
    if (row.has("name")) checks.name(token.name, row.place("name"), "input.token.name");
    if (!names.insert(token.name).second) out.error(row.place("name"), "a second token " + in_quotes(token.name));
    if (!token.secret.file.empty() && !token.secret.file.starts_with('/'))
      out.error(row.place("secret"), "the file of `input.token.secret` must be an absolute path");
    const auto same = std::ranges::find(input.tokens, token.secret, &InputToken::secret);
    if (&*same != &token && !token.secret.empty())
      out.error(row.place("secret"), "the token " + in_quotes(same->name) + " has the same secret");
    report_reference(secret_of(token, row), out);
    refuse_empty_list(row, "categories", out);
    for (size_t m = 0; m < token.categories.size(); ++m)
      checks.mask(token.categories[m], row.item("categories", m), "input.token.categories");
  }
}

void check_input_exposure(const LineInput& input, const At& at, Diagnostics& out) {
  for (size_t i = 0; i < input.tokens.size(); ++i)
    report_short(secret_of(input.tokens[i], at.row("token", i)), input.tokens[i].secret.text.size(), out);
  if (!input.tls && !input.insecure_plain)
    out.error(at.place("bind"), "input: " + in_quotes(input.bind) + " would be used without TLS",
              "set `tls = true`, or `insecure_plain = true` here to allow it");
  if (input.protocol != InputProtocol::syslog && input.tokens.empty() && input.ca.empty() && !input.allow_anonymous)
    out.error(at.place("bind"), "input: " + in_quotes(input.bind) + " would accept lines from anyone",
              "add an [[input.token]], or set `allow_anonymous = true` here to allow it");
}

/// On a loopback address, an input without credentials is open. `config show` prints all keys, also `format`, which
/// these protocols do not use; in such a table, `allow_anonymous = false` is only the default and nobody's choice.
void check_local_input(const LineInput& input, const At& at, Diagnostics& out) {
  if (input.protocol == InputProtocol::syslog || !input.tokens.empty() || !input.ca.empty()) return;
  if (at.has("allow_anonymous") && !input.allow_anonymous && !at.has("format"))
    out.unsafe(
        at.place("allow_anonymous"),
        "`allow_anonymous = false` has no effect, because input " + in_quotes(input.name) + " has no credentials",
        "add an [[input.token]], or remove the key");
}

void complete_input(LineInput& input, const At& at, Diagnostics& out) {
  const bool syslog = input.protocol == InputProtocol::syslog;
  if (!input.transport) input.transport = syslog && !input.tls ? Transport::both : Transport::tcp;
  if (!input.line_max) input.line_max = syslog ? 64_KiB : 1_MiB;
  if (!at.has("category")) input.category = input.name;
  using Fields = std::span<const std::string_view>;
  const auto parsed =
      event::CategoryTemplate::parse(input.category, syslog ? Fields(kSyslogFields) : Fields(kOtlpFields));
  if (!parsed && at.has("category")) out.error(at.place("category"), "`input.category`: " + parsed.error());
}

}  // namespace

std::vector<TableInfo> input_tables() {
  return {input_table().info(), input_token_table().info()};
}

void read_inputs(const Value& root, std::vector<LineInput>& into, Diagnostics& out) {
  read_rows(root, "input", input_table(), into, out);
  for (size_t i = 0; i < into.size(); ++i)
    read_rows(root.find("input")->value.items[i], "token", input_token_table(), into[i].tokens, out);
}

void write_inputs(const std::vector<LineInput>& from, std::string& out) {
  for (const LineInput& input : from) {
    input_table().write(input, out);
    input_token_table().write(input.tokens, out);
  }
}

void check_inputs(Settings& settings, const At& root, const ValueChecks& checks, Diagnostics& out) {
  std::set<std::string> names;
  std::vector<HostPort> udp_ports;
  for (size_t i = 0; i < settings.inputs.size(); ++i) {
    LineInput& input = settings.inputs[i];
    const At at = root.row("input", i);
    if (at.has("name")) checks.name(input.name, at.place("name"), "input.name");
    if (at.has("name") && !names.insert(input.name).second)
      out.error(at.place("name"), "a second input " + in_quotes(input.name));
    check_input_keys(input, at, out);
    complete_input(input, at, out);
    check_input_tls(input, at, settings.tls.has_value(), out);
    check_input_access(input, at, checks, out);
    if (!at.has("bind")) continue;
    const auto address = parse_host_port(input.bind, true);
    if (!address) {
      out.error(at.place("bind"), "`input.bind`: " + address.error());
      continue;
    }
    if (address->is_loopback())
      check_local_input(input, at, out);
    else
      check_input_exposure(input, at, out);
    if (address->port == 0) continue;
    if (input.transport != Transport::udp) checks.tcp_port(*address, at.place("bind"));
    if (input.transport == Transport::tcp) continue;
    if (std::ranges::any_of(udp_ports, [&](const HostPort& other) { return address->excludes(other); }))
      out.error(at.place("bind"), "a second input receives datagrams at " + in_quotes(input.bind));
    udp_ports.push_back(*address);
  }
}

}  // namespace ph::settings
