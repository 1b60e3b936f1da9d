// The verbs of the command line for certificates: pki init, issue and sign at the authority; request, install and show
// on the node.
#include <fmt/core.h>
#include <fmt/ranges.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <memory>

#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/node.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "host/fleet/authority_change.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "io/tls/fleet_keys.h"
#include "io/tls/pki.h"
#include "io/tls/pki_files.h"
#include "io/tls/pki_reissue.h"
#include "io/tls/pki_revocation.h"
#include "service/admin/text_table.h"

namespace ph::cli {
namespace {

struct PkiOptions {
  std::string directory, name, file = "-", role = "node", config, life, key_type;
  std::vector<std::string> dns, ip;
  io::PkiRevocation revocation;
  bool renew = false, replace = false, replace_authorities = false, force = false, json = false;

  port::CertificateRole certificate_role() const {
    return role == "client" ? port::CertificateRole::client : port::CertificateRole::node;
  }
};

std::optional<io::KeyType> key_type_of(std::string_view name) {
  if (name.empty()) return std::nullopt;
  return name == "rsa" ? io::KeyType::rsa : io::KeyType::elliptic;
}

void add_key_type(CLI::App& to, PkiOptions& o, const std::string& otherwise) {
  to.add_option("--key-type", o.key_type,
                "ec: P-256; rsa: 2,048 bits, for devices without ECDSA; default: " + otherwise)
      ->check(CLI::IsMember({"ec", "rsa"}));
}

/// Nobody renews the certificates of a fleet's receivers and devices, so by default they last as long as its authority.
Result<std::chrono::seconds> certificate_life(const PkiOptions& o) {
  std::error_code ignored;
  const bool of_fleet = std::filesystem::exists(o.directory + "/../relay.toml", ignored) &&
                        std::filesystem::exists(o.directory + "/../fleet.toml", ignored);
  if (o.life.empty()) return of_fleet ? io::kFleetValidity : io::kLeafValidity;
  const auto life = settings::parse_duration(o.life);
  if (!life) return fail("cli.bad_input", "--for " + o.life + ": " + life.error());
  if (*life < 1h || *life > io::kFleetValidity) return fail("cli.bad_input", "--for takes 1h to 7305d");
  return std::chrono::floor<std::chrono::seconds>(*life);
}

/// Prints the paths of a new certificate and its key.
int print_files(const PkiOptions& o, const io::PkiIssued& made, std::string_view certificate, std::string_view key,
                bool changed = true) {
  if (o.json)
    print_json(boost::json::serialize(
        boost::json::object{{"certificate", made.certificate_file}, {"key", made.key_file}, {"changed", changed}}));
  else
    fmt::print("{}: {}\n{}: {}\n", certificate, made.certificate_file, key, made.key_file);
  return kDone;
}

int init(const PkiOptions& o) {
  const auto made = io::pki_init(o.directory, key_type_of(o.key_type).value_or(io::KeyType::elliptic));
  if (!made) return report_error(kFailed, made.error());
  return print_files(o, *made, "certificate authority", "its key, keep it off the gateways");
}

int issue(const PkiOptions& o) {
  const auto life = certificate_life(o);
  if (!life) return report_error(kInvalid, life.error());
  const WallTime now = io::wall_now();
  const io::KeyType key_type = key_type_of(o.key_type).value_or(io::KeyType::elliptic);
  const io::PkiRequest request{o.name, o.dns, o.ip, o.certificate_role(), key_type};
  if (const auto earlier = o.replace ? std::nullopt : io::pki_find_issued(o.directory, request, now))
    return print_files(o, *earlier, "existing certificate", "key", false);
  const io::PkiValidity validity{now - io::kClockTolerance, now + *life};
  auto made =
      o.replace ? io::pki_replace(o.directory, request, validity) : io::pki_issue(o.directory, request, validity);
  if (!made) return report_error(kFailed, made.error());
  return print_files(o, *made, "certificate", "key");
}

int sign(const PkiOptions& o) {
  const auto life = certificate_life(o);
  if (!life) return report_error(kInvalid, life.error());
  const auto request = io::read_config_text(o.file);
  if (!request) return report_error(kInvalid, request.error());
  const auto made = io::pki_sign(o.directory, *request, o.certificate_role(), o.name, *life);
  if (!made) return report_error(made.error().code == io::pki_errors::bad_request ? kInvalid : kFailed, made.error());
  std::fputs(made->certificates.c_str(), stdout);
  std::vector<std::string> names = made->names.dns;
  names.insert(names.begin(), made->names.name);
  names.insert(names.end(), made->names.ip.begin(), made->names.ip.end());
  fmt::print(stderr, "signed, role {}: {}\n", o.role, fmt::join(names, ", "));
  return kDone;
}

int print_certificates(const PkiOptions& o, const Result<std::vector<io::PkiEntry>>& entries,
                       const std::string& footer) {
  if (!entries) return report_error(kFailed, entries.error());
  boost::json::array rows;
  admin::TextTable table({"name", "role", "serial", "until", "state"});
  for (const io::PkiEntry& e : *entries) {
    const std::string role = e.role == port::CertificateRole::node     ? "node"
                             : e.role == port::CertificateRole::client ? "client"
                                                                       : "";
    rows.push_back(boost::json::object{
        {"name", e.name}, {"role", role}, {"serial", e.serial}, {"until", e.until}, {"revoked", e.revoked}});
    table.add({e.name, role, e.serial, e.until, e.revoked ? "revoked" : "issued"});
  }
  std::string text = table.empty() ? "no certificates\n" : "";
  if (!table.empty()) table.print(text, 5);
  if (o.json)
    print_json(boost::json::serialize(
        boost::json::object{{"data", std::move(rows)}, {"crl", io::pki_list_file(o.directory)}}));
  else
    fmt::print("{}{}", text, footer);
  return kDone;
}

int revoke(const PkiOptions& o) {
  const io::PkiRevocation& r = o.revocation;
  if (int{!r.name.empty()} + int{!r.certificate_file.empty()} + int{!r.serial.empty()} != 1)
    return report_error(kInvalid, {"cli.bad_input", "give one of NAME, --cert and --serial"});
  const auto revoked = io::pki_revoke(o.directory, r);
  if (revoked && revoked->front().name.empty())
    fmt::print(stderr, "note: the authority has no record of this serial number; check that it is the right one\n");
  return print_certificates(o, revoked,
                            "Send the list to each node:\n  ssh admin@gw posthouse "
                            "config put tls/ca.crl --no-confirm < " +
                                io::pki_list_file(o.directory) + "\n");
}

struct ConfiguredNode {
  io::PkiPlace place;
  std::string socket;
  bool uses_tls = false;
  bool enrols = false;
  bool manages = false;
};

/// Returns the files of [tls]; without that table, those in the directory `tls` beside the configuration.
std::optional<ConfiguredNode> configured_node(const std::string& config) {
  const auto settings = load_settings(config);
  if (!settings) return std::nullopt;
  ConfiguredNode out{.socket = settings->api.socket,
                     .uses_tls = settings->tls.has_value(),
                     .enrols = settings->fleet.enrols,
                     .manages = settings->fleet.manager.has_value()};
  if (settings->tls) {
    out.place = {settings->tls->ca, settings->tls->cert, settings->tls->key, settings->node.name};
  } else {
    const std::string directory = std::filesystem::absolute(config).parent_path() / "tls";
    out.place = {directory + "/ca.crt", directory + "/node.crt", directory + "/node.key", settings->node.name};
  }
  return out;
}

/// Sends SIGHUP to the process that listens at the API socket, so that it reads its certificate again. Returns false if
/// there is none, or if this user may not send it signals.
bool reload_node(const std::string& socket_path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (socket_path.size() >= sizeof address.sun_path) return false;
  std::ranges::copy(socket_path, address.sun_path);
  const int socket = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (socket < 0) return false;
  ucred listener{};
  socklen_t size = sizeof listener;
  const bool found = ::connect(socket, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0 &&
                     ::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &listener, &size) == 0;
  ::close(socket);
  return found && listener.pid > 1 && ::kill(listener.pid, SIGHUP) == 0;
}

host::HelperAnswer refused(int exit, const Error& error) {
  return {exit, "posthouse: " + error.to_string(), {}};
}

host::HelperAnswer bad_configuration(const std::string& config) {
  return {kInvalid, "posthouse: " + config + " is invalid; `posthouse config check` lists the errors", {}};
}

host::HelperAnswer refuse_enrolled() {
  return refused(kFailed, {"pki.enrolled", "the manager of the fleet provides the certificate of this gateway"});
}

host::HelperAnswer request(const std::string& config, const host::HelperRequest& asked,
                           const host::Progress& progress) {
  const auto node = configured_node(config);
  if (!node) return bad_configuration(config);
  if (node->enrols) return refuse_enrolled();
  const auto made = io::pki_request(node->place, text_list(asked.arguments, "dns"), text_list(asked.arguments, "ip"),
                                    asked.flag("renew"), key_type_of(asked.text("key_type")));
  if (!made) return refused(made.error().code == io::pki_errors::bad_name ? kInvalid : kFailed, made.error());
  progress((made->created ? "new key: " : "existing key: ") + made->key_file);
  return {kDone, made->request, {{"schema", 1}, {"request", made->request}, {"key", made->key_file}}};
}

host::HelperAnswer install(const std::string& config, host::HelperRequest& asked) {
  const auto node = configured_node(config);
  if (!node) return bad_configuration(config);
  if (node->enrols) return refuse_enrolled();
  const auto pem = asked.body.read_all();
  if (!pem) return refused(kInvalid, pem.error());
  const auto installed =
      io::pki_install(node->place, *pem, asked.flag("replace_ca"), [&](const io::PkiAccepts& accepts) {
        return asked.flag("force") ? Result<>()
                                   : host::check_gateways_trust(node->socket, node->place, node->manages, accepts);
      });
  if (!installed) return refused(kFailed, installed.error());
  const bool reloaded = node->uses_tls && reload_node(node->socket);
  host::HelperAnswer out{kDone, io::to_text(*installed), io::to_document(*installed)};
  out.document["reloaded"] = reloaded;
  if (!node->uses_tls)
    out.text += fmt::format("Add this table to the configuration:\n[tls]\nca = \"{}\"\ncert = \"{}\"\nkey = \"{}\"\n",
                            node->place.ca, node->place.certificate, node->place.key);
  else
    out.text += reloaded ? "The node uses it for new connections.\n" : "The node uses it from its next start.\n";
  return out;
}

host::HelperAnswer show(const std::string& pem, bool renewal) {
  const auto certificate = io::pki_read(pem);
  if (!certificate) return refused(kFailed, certificate.error());
  host::HelperAnswer out{kDone, io::to_text(*certificate), io::to_document(*certificate)};
  out.document["renewal_pending"] = renewal;
  if (renewal)
    out.text += "A renewed key waits for its certificate; `posthouse pki request --renew` repeats the request.\n";
  return out;
}

host::HelperAnswer show_own(const std::string& config) {
  const auto node = configured_node(config);
  if (!node) return bad_configuration(config);
  const auto pem = io::read_config_text(node->place.certificate);
  if (!pem) return refused(kFailed, pem.error());
  return show(*pem, io::pki_renewal_waits(node->place));
}

int perform_on(const PkiOptions& o, const std::string& action, boost::json::object arguments, int body) {
  return print(perform_for(o.config, add_pki_actions, action, std::move(arguments), body), o.json);
}

boost::json::array to_array(const std::vector<std::string>& texts) {
  boost::json::array out;
  for (const std::string& text : texts) out.emplace_back(text);
  return out;
}

void add_authority_verbs(CLI::App& pki, const std::shared_ptr<PkiOptions>& o, int& code) {
  CLI::App* sub = pki.add_subcommand("init", "make a certificate authority in DIR");
  sub->add_option("DIR", o->directory, "new directory of the authority")->required();
  add_key_type(*sub, *o, "ec");
  sub->add_flag("--json", o->json, "print JSON");
  sub->callback([o, &code] { code = init(*o); });

  const auto add_terms = [&o](CLI::App& to) {
    to.add_option("--role", o->role, "node: may open links to other nodes; client: for MQTT clients, may not")
        ->check(CLI::IsMember({"node", "client"}))
        ->capture_default_str();
    to.add_option("--for", o->life, "its life; default: 825d, or as long as the authority in the directory of a fleet");
  };
  sub = pki.add_subcommand("issue", "issue key and certificate for the node or client NAME");
  sub->add_option("DIR", o->directory, "directory of the authority")->required();
  sub->add_option("NAME", o->name, "node.name of the node, or name of the client")->required();
  add_key_type(*sub, *o, "ec");
  add_terms(*sub);
  sub->add_option("--dns", o->dns, "a DNS name by which peers reach the node; may be repeated");
  sub->add_option("--ip", o->ip, "an address by which peers reach the node; may be repeated");
  sub->add_flag("--replace", o->replace, "issue a new key although NAME has one; the old certificate stays valid");
  sub->add_flag("--json", o->json, "print JSON");
  sub->callback([o, &code] { code = issue(*o); });

  sub = pki.add_subcommand("sign", "sign a request of `pki request`; prints the certificate and the authority's");
  sub->add_option("DIR", o->directory, "directory of the authority")->required();
  sub->add_option("FILE", o->file, "the request (PEM), - for standard input")->capture_default_str();
  add_terms(*sub);
  sub->add_option("--name", o->name, "refuse the request if its common name is another one");
  sub->callback([o, &code] { code = sign(*o); });

  sub = pki.add_subcommand("list", "list the certificates of the authority");
  sub->add_option("DIR", o->directory, "directory of the authority")->required();
  sub->add_flag("--json", o->json, "print JSON");
  sub->callback([o, &code] { code = print_certificates(*o, io::pki_list(o->directory), ""); });

  sub = pki.add_subcommand("revoke", "add certificates to the revocation list DIR/ca.crl");
  sub->add_option("DIR", o->directory, "directory of the authority")->required();
  sub->add_option("NAME", o->revocation.name, "all certificates with this name in `pki list`");
  sub->add_option("--cert", o->revocation.certificate_file, "the certificate in this file");
  sub->add_option("--serial", o->revocation.serial, "the certificate with this serial number, in hexadecimal");
  sub->add_flag("--json", o->json, "print JSON");
  sub->callback([o, &code] { code = revoke(*o); });
}

void add_node_verbs(CLI::App& pki, const std::shared_ptr<PkiOptions>& o, int& code) {
  const auto add_options = [&o](CLI::App& to) {
    to.add_flag("--json", o->json, "as JSON");
    to.add_option("-c,--config", o->config, "configuration of another node than the service's");
  };
  CLI::App* sub = pki.add_subcommand("request", "print a request for this node's certificate; the key stays here");
  sub->add_option("--dns", o->dns, "a DNS name by which peers reach the node; may be repeated");
  sub->add_option("--ip", o->ip, "an address by which peers reach the node; may be repeated");
  sub->add_flag(
      "--renew", o->renew,
      "make a new key; the old one stays in use until the certificate is installed. Names stay if none are given");
  add_key_type(*sub, *o, "that of the old key, or ec");
  add_options(*sub);
  sub->footer(
      "In one line, at the authority:\n"
      "  ssh admin@gw posthouse pki request | posthouse pki sign DIR | ssh admin@gw posthouse pki install");
  sub->callback([o, &code] {
    code = perform_on(
        *o, "pki.request",
        {{"dns", to_array(o->dns)}, {"ip", to_array(o->ip)}, {"renew", o->renew}, {"key_type", o->key_type}}, -1);
  });

  sub = pki.add_subcommand("install", "install this node's certificate from standard input, and use it at once");
  sub->add_flag("--replace-ca", o->replace_authorities, "remove authorities that are missing in the input");
  sub->add_flag("--force", o->force, "also if gateways of the fleet do not trust its authority yet");
  add_options(*sub);
  sub->footer(
      "The input (PEM) is the certificate, and the authority's if the node does not have it yet. A certificate that "
      "does "
      "not fit the node's key, name or authority is refused, and nothing changes.");
  sub->callback([o, &code] {
    code = perform_on(*o, "pki.install", {{"replace_ca", o->replace_authorities}, {"force", o->force}}, STDIN_FILENO);
  });

  sub = pki.add_subcommand("show", "print names, role, issuer, end date and fingerprint of a certificate");
  const CLI::Option* file = sub->add_option("FILE", o->file, "PEM, - for standard input; default: this node's");
  add_options(*sub);
  sub->callback([o, file, &code] {
    if (file->empty()) {
      code = perform_on(*o, "pki.show", {}, -1);
      return;
    }
    const auto pem = io::read_config_text(o->file);
    code = pem ? print(show(*pem, false), o->json) : report_error(kInvalid, pem.error());
  });
}

}  // namespace

void add_pki_actions(host::HelperActions& actions, const std::string& config) {
  actions.add("pki.request", 0, [config](host::HelperRequest& asked, const host::Progress& progress) {
    return request(config, asked, progress);
  });
  actions.add("pki.install", io::kPkiInstallMax,
              [config](host::HelperRequest& asked, const host::Progress&) { return install(config, asked); });
  actions.add("pki.show", 0, [config](host::HelperRequest&, const host::Progress&) { return show_own(config); });
}

void add_pki_verbs(CLI::App& app, int& code) {
  CLI::App* pki = app.add_subcommand("pki", "certificates for nodes and MQTT clients");
  pki->require_subcommand(1);
  const auto o = std::make_shared<PkiOptions>();
  add_authority_verbs(*pki, o, code);
  add_node_verbs(*pki, o, code);
}

}  // namespace ph::cli
