// The verbs of `posthouse fleet` for issuers, invitations and certificates.
#include <fmt/core.h>

#include <filesystem>

#include "cli/fleet_setup.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "host/archive/output_file.h"
#include "host/fleet/operator_directory.h"
#include "host/fleet/second_datacenter.h"
#include "host/inventory/file_set.h"
#include "io/posix_files.h"
#include "io/tls/pki.h"
#include "service/admin/json_text.h"
#include "service/admin/list_text.h"
#include "service/fleet/enrolment_api.h"
#include "service/fleet/text.h"

namespace ph::cli {
namespace {

struct EnrolmentOptions : NodeOptions {
  std::string name, directory = "-", lifetime = "7d", state, key, datacenter, fleet;
  std::vector<std::string> addresses, allow;
  uint32_t uses = 1;
  bool replace = false, keep_invitation = false, unchecked = false;
};

/// The names of the files of an invitation, and their members in the document.
constexpr std::pair<const char*, const char*> kSeedFiles[] = {{"posthouse.toml", "configuration"},
                                                              {"ca.crt", "authorities"}};

int init_directory(const EnrolmentOptions& o) {
  if (const auto made = host::init_fleet(o.directory, o.name); !made)
    return report_error(made.error().code == io::pki_errors::bad_name ? kInvalid : kFailed, made.error());
  if (!o.json)
    fmt::print(
        "Run `posthouse fleet configure` with manager.toml on each manager, and with relay.toml on each relay.\n");
  return print_done(o, admin::json_text(boost::json::object{{"directory", o.directory}}),
                    "Keep plan.key and manager.toml secret, and make a backup of both. Store spare.key offline.");
}

Result<> write_output(const std::string& path, std::string_view bytes) {
  PH_ASSIGN(const auto file, host::OutputFile::open(path));
  PH_TRY(file->write(bytes));
  return file->finish();
}

Result<> write_seed(const std::string& directory, const boost::json::object& invitation) {
  if (directory != "-") {
    PH_TRY(io::PosixFiles().make_directories(directory));
    for (const auto& [name, member] : kSeedFiles)
      PH_TRY(write_output(directory + "/" + name, text_field(invitation, member)));
    return {};
  }
  host::FleetFiles files;
  for (const auto& [name, member] : kSeedFiles) files.push_back({name, text_field(invitation, member)});
  return hand_out(files, "-");
}

/// The key has left with the first invitation, and the node may have a newer configuration. So a pipe gets an archive
/// that changes nothing.
int print_repeated_invitation(const EnrolmentOptions& o) {
  const std::string text = o.name + " is invited already; if it lacks that invitation, --replace issues a new key";
  if (o.directory != "-")
    return print_outcome(o, admin::json_text(boost::json::object{{"directory", o.directory}}), false, text);
  fmt::print(stderr, "{}\n", text);
  const auto written = hand_out({{std::string(host::kNoChangeFile), text + "\n"}}, "-");
  return written ? kDone : report_error(kFailed, written.error());
}

int invite_datacenter(const EnrolmentOptions& o) {
  const auto refuse = [](const std::string& reason) { return report_error(kInvalid, {"cli.bad_input", reason}); };
  const bool piped = o.directory == "-";
  if (o.fleet.empty())
    return refuse("run this on the machine that has the fleet's directory, and name it with --fleet");
  if (piped && (o.json || is_terminal()))
    return refuse("name a directory for the files, or pass the output to `posthouse config apply`");
  const host::DatacenterRequest request{o.fleet, o.name, o.datacenter, o.addresses};
  if (!o.replace && host::is_invited(request)) return print_repeated_invitation(o);
  const auto files = host::invite_datacenter(request);
  if (!files) return report_error(files.error().code == io::pki_errors::failed ? kFailed : kInvalid, files.error());
  if (const auto written = hand_out(*files, o.directory); !written) return report_error(kFailed, written.error());
  const auto added = host::add_datacenter_to_template(request);  // it reads the record of the earlier invitation
  if (const auto noted = host::record_invitation(request); !noted) return report_error(kFailed, noted.error());
  if (!added)
    fmt::print(stderr, "warning: {}; add an [[upstream]] for {} to your templates, and name it in their routes\n",
               added.error().detail, o.datacenter);
  else if (!o.json)
    fmt::print(piped ? stderr : stdout,
               "{}/gateway.toml has an upstream to {}. Sign and apply the plans when {} runs.\n", o.fleet, o.name,
               o.name);
  if (o.json) print_json(admin::json_text(boost::json::object{{"directory", o.directory}, {"changed", true}}));
  return kDone;
}

int invite_gateways(const EnrolmentOptions& o) {
  if (!o.datacenter.empty()) return invite_datacenter(o);
  const auto refuse = [](const std::string& reason) { return report_error(kInvalid, {"cli.bad_input", reason}); };
  const auto lifetime = settings::parse_duration(o.lifetime);
  if (!lifetime) return refuse("--for " + o.lifetime + ": " + lifetime.error());
  const bool piped = o.directory == "-";
  if (piped && !o.json && is_terminal())
    return refuse("name a directory for the files, or pass the output to `tar -x`");
  std::error_code ignored;
  for (const auto& [name, member] : kSeedFiles)
    if (!piped && std::filesystem::exists(o.directory + "/" + name, ignored))
      return refuse(o.directory + "/" + name + " is there already");
  boost::json::object body{{"names", o.name},
                           {"addresses", boost::json::value_from(o.addresses)},
                           {"allow", boost::json::value_from(o.allow)},
                           {"uses", o.uses},
                           {"lifetime_seconds", *lifetime / 1s},
                           {"replace", o.replace}};
  if (o.unchecked) body["unchecked"] = true;
  int code = kDone;
  const auto answer =
      ask_node(o, {.method = "POST", .target = fleet::kInvitationsPath, .body = admin::json_text(body)}, code);
  if (!answer) return code;
  const auto invitation = fleet::parse_document(*answer);
  if (!invitation) return report_error(kFailed, invitation.error());
  if (const auto* warnings = invitation->if_contains("warnings"); warnings && warnings->is_array())
    for (const auto& text : warnings->get_array()) fmt::print(stderr, "warning: {}\n", text.as_string().c_str());
  if (!piped || !o.json)
    if (const auto written = write_seed(o.directory, *invitation); !written)
      return report_error(kFailed, written.error());
  if (o.json) return print_json(*answer), kDone;
  fmt::print(piped ? stderr : stdout,
             "Invitation {} is valid until {}. Copy posthouse.toml and ca.crt to the gateway.\n",
             text_field(*invitation, "id"), text_field(*invitation, "until_at"));
  if (o.allow.empty()) fmt::print(piped ? stderr : stdout, "Without --allow, the gateway takes no plans.\n");
  return kDone;
}

int list_invitations(const EnrolmentOptions& o) {
  return print_answer(o, {.target = fleet::kInvitationsPath}, fleet::invitations_text);
}

int withdraw_invitation(const EnrolmentOptions& o) {
  return print_answer(o, {.method = "DELETE", .target = fleet::kInvitationsPath + ("/" + http::percent_encode(o.name))},
                      admin::fields_text);
}

/// The times of an unknown certificate are those of its discovery, which fits no column.
std::string without_unknown_times(std::string_view list) {
  auto document = fleet::parse_document(list).value_or(boost::json::object());
  if (auto* const rows = document["data"].if_array())
    for (auto& row : *rows)
      if (row.is_object() && text_field(row.get_object(), "state") == "unknown")
        for (const char* time : {"enrolled_at", "renewed_at", "until_at"}) row.get_object()[time] = nullptr;
  return admin::json_text(document);
}

int list_certificates(const EnrolmentOptions& o) {
  const std::string query = "?search=" + http::percent_encode(o.name) + (o.state.empty() ? "" : "&state=" + o.state);
  return print_answer(o, {.target = fleet::kCertificatesPath + query},
                      [](std::string_view list) { return fleet::certificates_text(without_unknown_times(list)); });
}

Result<std::string> revocation_text(std::string_view document) {
  PH_ASSIGN(const auto done, fleet::parse_document(document));
  const std::string withdrawn = text_field(done, "withdrawn");
  return "The key of " + text_field(done, "revoked") + " is revoked.\n" +
         (withdrawn.empty() ? "" : "Invitation " + withdrawn + " is withdrawn, because the gateway has its token.\n");
}

int revoke_gateway(const EnrolmentOptions& o) {
  const std::string path = "/" + http::percent_encode(o.name) + "?key=" + http::percent_encode(o.key) +
                           (o.keep_invitation ? "&keep_invitation=true" : "");
  return print_answer(o, {.method = "DELETE", .target = fleet::kCertificatesPath + path}, revocation_text);
}

Result<std::string> adoption_text(std::string_view document) {
  PH_ASSIGN(const auto done, fleet::parse_document(document));
  const std::string replaced = text_field(done, "replaced");
  return text_field(done, "adopted") + " is enrolled with the key " + text_field(done, "key") + ".\n" +
         (replaced.empty() ? "" : "It replaces the key " + replaced + ".\n");
}

int adopt_gateway(const EnrolmentOptions& o) {
  const std::string path = "/" + http::percent_encode(o.name) + "/adopt?key=" + http::percent_encode(o.key);
  return print_answer(o, {.method = "POST", .target = fleet::kCertificatesPath + path}, adoption_text);
}

}  // namespace

void add_enrolment_verbs(CLI::App& fleet, int& code) {
  const auto o = std::make_shared<EnrolmentOptions>();
  add_setup_verbs(fleet, code);
  add_takeover_verbs(fleet, code);
  CLI::App* init = fleet.add_subcommand("init", "make the keys and first files of a fleet, on the operator's machine");
  add_name_argument(init, "DIR", o->directory, "directory for the files");
  add_name_argument(init, "--names", o->name, "pattern for the names that managers may enrol, such as 'shop-*'");
  init->add_flag("--json", o->json, "print JSON");
  init->callback([o, &code] { code = init_directory(*o); });

  CLI::App* invite =
      add_node_verb(fleet, o, code, "invite", "make a token, and the first files of a gateway", invite_gateways);
  add_name_argument(invite, "NAME", o->name, "name of the gateway, or a pattern such as 'shop-*'");
  invite->add_option("DIR", o->directory, "directory for the files; default: standard output, as a tar archive");
  invite
      ->add_option("--address", o->addresses,
                   "HOST:PORT of the manager or a relay, as the gateway reaches it; may be repeated")
      ->required()
      ->allow_extra_args(false);
  invite->add_option("--allow", o->allow, "rights of plans, with commas; default: none")
      ->delimiter(',')
      ->allow_extra_args(false)
      ->check(CLI::IsMember({"config", "update", "trust", "diagnose", "actions"}));
  invite->add_option("--uses", o->uses, "number of gateways")->capture_default_str();
  invite->add_option("--for", o->lifetime, "lifetime of the token")->capture_default_str();
  invite->add_flag(
      "--replace", o->replace,
      "admit another key for an enrolled name, and then revoke the old one; with --datacenter, issue a new key");
  invite->add_flag("--unchecked", o->unchecked, "no warning for an address that the manager's certificate lacks");
  CLI::Option* const datacenter = invite->add_option(
      "--datacenter", o->datacenter, "invite a further datacenter, which gateways reach as this HOST:PORT");
  for (const char* of_gateways : {"--allow", "--uses", "--for"}) datacenter->excludes(of_gateways);
  invite->add_option("--fleet", o->fleet, "with --datacenter: the directory from `fleet setup`")->needs(datacenter);

  add_node_verb(fleet, o, code, "invitations", "list the invitations that can be used", list_invitations);
  add_name_argument(add_node_verb(fleet, o, code, "uninvite", "withdraw an invitation", withdraw_invitation), "ID",
                    o->name, "its id");
  CLI::App* certificates =
      add_node_verb(fleet, o, code, "certificates", "list the enrolled gateways", list_certificates);
  certificates->add_option("SEARCH", o->name, "a part of the name, or a pattern");
  certificates->add_option("--state", o->state, "only certificates in this state")
      ->check(CLI::IsMember({"valid", "expired", "revoked", "unknown"}));
  CLI::App* revoke = add_node_verb(
      fleet, o, code, "revoke", "refuse the key of an enrolled gateway for good, and close its links", revoke_gateway);
  add_name_argument(revoke, "NAME", o->name, "name of the gateway");
  revoke->add_flag("--keep-invitation", o->keep_invitation,
                   "do not withdraw its invitation, although the gateway has the token");
  revoke->add_option("--key", o->key, "only this key of `fleet certificates`; default: all keys of the name");
  CLI::App* adopt = add_node_verb(fleet, o, code, "adopt",
                                  "enrol a gateway whose certificate is unknown, as after a restore", adopt_gateway);
  add_name_argument(adopt, "NAME", o->name, "name of the gateway");
  adopt->add_option("--key", o->key, "its key in `fleet certificates`, if several are unknown");
}

}  // namespace ph::cli
