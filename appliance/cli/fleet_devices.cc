// The verbs of `posthouse fleet devices`. The first three sign on the operator's machine, and the others ask a manager.
#include <fmt/core.h>

#include "base/base64.h"
#include "base/counted.h"
#include "base/printable.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/http/url.h"
#include "codec/json/read.h"
#include "host/fleet/operator_devices.h"
#include "io/text_file.h"
#include "service/fleet/device_api.h"

namespace ph::cli {
namespace {

constexpr Duration kDevicesAnswerMax = 10min;

struct DeviceVerbOptions : NodeOptions {
  host::DeviceOptions sign;
  std::string gateway, name, file = "-", state, offline_after;
  std::vector<std::string> names;
  bool password = false, unlisted = false;
  size_t limit = fleet::kFleetDevicesMax;
};

// --- on the operator's machine

int print_signed_devices(const DeviceVerbOptions& o, const Result<fleet::DeviceBundle>& bundle,
                         const std::set<std::string>& warnings) {
  if (!bundle) return report_error(kInvalid, bundle.error());
  for (const std::string& warning : warnings) fmt::print(stderr, "{}\n", warning);
  fmt::print(stderr, "signed; the credentials are in {}/devices\n", o.sign.directory);
  if (is_terminal() && !o.json)
    fmt::print("Repeat the command, and pass its output to `posthouse fleet devices apply` on a manager.\n");
  else
    print_json(R"({"devices":")" + security::base64_encode(peer::pack(*bundle)) + "\"}");
  return kDone;
}

int sign_wanted_devices(const DeviceVerbOptions& o, std::vector<host::WantedDevice> devices) {
  if (!o.offline_after.empty()) {
    const auto seconds = host::read_offline_after(o.offline_after);
    if (!seconds) return report_error(kInvalid, seconds.error());
    for (host::WantedDevice& device : devices) device.offline_seconds = device.offline_seconds.value_or(*seconds);
  }
  std::set<std::string> warnings;
  const auto bundle = host::add_devices(o.sign, devices, warnings);
  return print_signed_devices(o, bundle, warnings);
}

int add_named_devices(const DeviceVerbOptions& o) {
  std::vector<host::WantedDevice> devices;
  devices.reserve(o.names.size());
  for (const std::string& name : o.names) devices.push_back({o.gateway, name, o.password});
  return sign_wanted_devices(o, std::move(devices));
}

int import_devices(const DeviceVerbOptions& o) {
  const auto text = io::read_text(o.file);
  if (!text) return report_error(kInvalid, text.error());
  auto devices = host::read_wanted_devices(*text);
  if (!devices) return report_error(kInvalid, {devices.error().code, o.file + ": " + devices.error().detail});
  return sign_wanted_devices(o, std::move(*devices));
}

int sign_devices_again(const DeviceVerbOptions& o) {
  std::set<std::string> warnings;
  const auto bundle = host::sign_devices(o.sign, o.gateway.empty() ? "*" : o.gateway, warnings);
  return print_signed_devices(o, bundle, warnings);
}

// --- on a manager

void print_device_names(const boost::json::object& answer, const char* member, const char* text) {
  for (const std::string& name : text_list(answer, member)) fmt::print(stderr, "{} {}\n", printable(name), text);
}

int apply_devices(const DeviceVerbOptions& o) {
  auto text = io::read_text(o.file, 3 * fleet::kBundleMax);  // base64, perhaps in UTF-16
  if (!text) return report_error(kInvalid, text.error());
  int code = kDone;
  const auto document =
      ask_node(o, {.method = "POST", .target = fleet::kDevicesPath, .body = std::move(*text)}, code, kDevicesAnswerMax);
  if (!document) return code;
  const boost::json::object answer = parse_object_or_empty(*document);
  print_device_names(answer, "revoked_names",
                     "stays revoked; it needs --replace, and a credential that it has not had");
  print_device_names(answer, "conflicting_names", "keeps another credential; --replace replaces it");
  code = print_done(o, *document,
                    fmt::format("{} added, {} unchanged", counted(number_field(answer, "added"), "device"),
                                number_field(answer, "unchanged")));
  return number_field(answer, "conflicting") > 0 ? kFailed : code;
}

int revoke_named_device(const DeviceVerbOptions& o) {
  const std::string target = fmt::format("{}/{}/{}{}", fleet::kDevicesPath, http::percent_encode(o.gateway),
                                         http::percent_encode(o.name), o.unlisted ? "?unlisted=true" : "");
  int code = kDone;
  const auto document = ask_node(o, {.method = "DELETE", .target = target}, code, kDevicesAnswerMax);
  if (!document) return code;
  const boost::json::object answer = parse_object_or_empty(*document);
  return print_done(o, *document,
                    fmt::format("{} {} at {}; `posthouse fleet devices list --state pending` shows who lacks a change",
                                o.name, flag_field(answer, "changed") ? "is revoked" : "was revoked before",
                                counted(number_field(answer, "gateways"), "gateway")));
}

int list_fleet_devices(const DeviceVerbOptions& o) {
  const Parameters filters = {{"gateway", o.gateway}, {"search", o.name}, {"state", o.state}};
  return print_list(o, list_target(fleet::kDevicesPath, filters, o.limit), o.limit, fleet::device_list_text);
}

void add_signing_device_verbs(CLI::App& devices, const std::shared_ptr<DeviceVerbOptions>& o, int& code) {
  const auto add_verb = [&](const char* name, const char* help, int (*run)(const DeviceVerbOptions&)) {
    CLI::App* verb = devices.add_subcommand(name, help);
    verb->add_option("DIR", o->sign.directory, "directory of the fleet")->required();
    verb->add_option("--key", o->sign.key, "file with the plan key; default: plan.key in DIR");
    verb->add_flag("--json", o->json, "print the signed devices also on a terminal");
    verb->callback([o, run, &code] { code = run(*o); });
    return verb;
  };
  CLI::App* add = add_verb("add", "make credentials for devices of a gateway, and sign them", add_named_devices);
  add_name_argument(add, "GATEWAY", o->gateway, "name of the gateway");
  add->add_option("NAME", o->names, "user names of the devices")->required();
  add->add_flag("--password", o->password, "generate a password instead of a certificate");
  CLI::App* table = add_verb("import", "the same for the rows of a CSV file", import_devices);
  table->add_option("FILE", o->file, "with the columns gateway and name; default: standard input");
  for (CLI::App* verb : {add, table}) {
    verb->add_flag("--replace", o->sign.replace, "give existing or revoked devices new credentials");
    verb->add_option("--offline-after", o->offline_after,
                     "time after which an offline device is overdue, or never; default: 1h");
    verb->add_option("--authority", o->sign.authority, "directory of the authority; default: authority in DIR");
  }
  CLI::App* sign =
      add_verb("sign", "sign the devices in DIR again, for a replaced gateway or a new plan key", sign_devices_again);
  sign->add_option("GATEWAY", o->gateway, "a name, or a pattern; default: all");
  sign->add_flag("--replace", o->sign.replace, "also those that replace a credential of which the manager knows");
}

}  // namespace

void add_device_verbs(CLI::App& fleet, int& code) {
  CLI::App& devices = *fleet.add_subcommand("devices", "add, revoke and list the devices of gateways");
  devices.require_subcommand(1);
  const auto o = std::make_shared<DeviceVerbOptions>();
  add_signing_device_verbs(devices, o, code);
  CLI::App* apply = add_node_verb(devices, o, code, "apply", "send signed devices to their gateways", apply_devices);
  apply->add_option("FILE", o->file, "output of add, import or sign; default: standard input");
  apply->footer("Exit: 0 done; 1 failed, or a device keeps another credential; 2 invalid input.");
  CLI::App* revoke = add_node_verb(devices, o, code, "revoke",
                                   "disconnect a device, and refuse its credential for good", revoke_named_device);
  add_name_argument(revoke, "GATEWAY", o->gateway, "name of the gateway, or a pattern such as 'shop-*'");
  add_name_argument(revoke, "NAME", o->name, "user name of the device");
  revoke->add_flag("--unlisted", o->unlisted, "the name is a local user, or that of a certificate of `pki issue`");
  CLI::App* list =
      add_node_verb(devices, o, code, "list", "show the devices, and whether they are online", list_fleet_devices);
  list->add_option("GATEWAY", o->gateway, "a name, or a pattern; default: all");
  list->add_option("SEARCH", o->name, "a part of the device's name, or a pattern");
  list->add_option("--state", o->state, "only these; pending: the gateway lacks a change")
      ->check(CLI::IsMember({"online", "offline", "unknown", "revoked", "overdue", "pending"}));
  list->add_option("--limit", o->limit, "read only the first devices")->check(CLI::Range(1, 100'000'000));
}

}  // namespace ph::cli
