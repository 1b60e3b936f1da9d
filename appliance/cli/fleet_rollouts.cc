// The verbs of `posthouse fleet` for plans, updates and rollouts.
#include <fmt/core.h>
#include <poll.h>

#include <filesystem>
#include <ranges>

#include "base/base64.h"
#include "base/counted.h"
#include "base/log.h"
#include "base/printable.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "core/settings/unsafe.h"
#include "host/fleet/agent.h"
#include "host/fleet/operator_directory.h"
#include "host/helper/command.h"
#include "host/notify.h"
#include "host/revisions/config_change.h"
#include "host/revisions/node_service.h"
#include "host/update/install.h"
#include "host/update/source.h"
#include "io/clock.h"
#include "io/text_file.h"
#include "io/tls/fleet_keys.h"
#include "service/admin/alarms.h"
#include "service/admin/json_text.h"
#include "service/fleet/api.h"
#include "service/fleet/api_parts.h"
#include "service/fleet/rollout_api.h"
#include "service/fleet/rollout_changes.h"
#include "service/fleet/text.h"

namespace ph::cli {
namespace {

constexpr Duration kManagerAnswerMax = 2min;
constexpr const char* kSignedByHelp = "public key that has signed the last good plans, if it is another one";

struct RolloutOptions : NodeOptions {
  host::SignOptions sign;
  std::string file = "-", group;
  std::string timeout = "24h";
  bool rollback = false, only_print = false, force = false, dry_run = false, wait = false;
};

std::string rollout_path(const RolloutOptions& o) {
  return fleet::kRolloutsPath + ("/" + http::percent_encode(o.group));
}

void print_error_lines(const std::string& text) {
  for (const auto line : std::views::split(text, '\n'))
    fmt::print(stderr, "{}\n", printable({line.begin(), line.end()}));
}

std::string plans_document(const fleet::Bundle& bundle) {
  return R"({"plans":")" + security::base64_encode(peer::pack(bundle)) + "\"}";
}

Result<fleet::Bundle> sign_good_plans(const RolloutOptions& o, std::string_view document) {
  const std::string text = text_field(fleet::parse_document(document).value_or(boost::json::object()), "good_plans");
  std::set<uint64_t> serials;
  PH_ASSIGN(fleet::Bundle bundle, host::sign_rollback(o.sign, security::base64_decode(text).value_or(""), serials));
  for (const uint64_t serial : serials)
    fmt::print(stderr, "back to the configuration signed at {}\n", fleet::time_text(serial));
  return bundle;
}

Result<fleet::Bundle> signed_bundle(const RolloutOptions& o) {
  if (o.rollback) {
    PH_ASSIGN(const std::string document, io::read_text("-", 3 * fleet::kBundleMax));
    return sign_good_plans(o, document);
  }
  std::set<std::string> warnings;
  auto bundle = host::sign_fleet(o.sign, warnings);
  std::ranges::for_each(warnings, print_error_lines);
  return bundle;
}

int roll_group_back(const RolloutOptions& o) {
  if (o.sign.key.empty() && !o.only_print)
    return report_error(kInvalid,
                        Error{fleet::kBadPlan,
                              "a rollback needs the operator's signature: add --key FILE, or pass the output of "
                              "--unsigned through `posthouse fleet sign DIR --rollback` to `posthouse fleet apply`"});
  int code = kDone;
  const auto good = ask_node(o, {.target = rollout_path(o) + "/good_plans"}, code, kManagerAnswerMax);
  if (!good) return code;
  if (o.only_print) {
    print_json(*good);
    return kDone;
  }
  const auto bundle = sign_good_plans(o, *good);
  if (!bundle) return report_error(kInvalid, bundle.error());
  return print_answer(o, {.method = "POST", .target = fleet::kRolloutsPath, .body = plans_document(*bundle)},
                      fleet::rollouts_text, kManagerAnswerMax);
}

int sign_plans(const RolloutOptions& o) {
  const auto bundle = signed_bundle(o);
  if (!bundle) {
    print_error_lines(bundle.error().detail);
    return kInvalid;
  }
  for (const fleet::GroupBundle& group : bundle->groups)
    fmt::print(stderr, "group {}: {} signed\n", group.group, counted(group.plans.size(), "plan"));
  if (is_terminal() && !o.json)
    fmt::print("Pass the output to `posthouse fleet apply` on a manager.\n");
  else
    print_json(plans_document(*bundle));
  return kDone;
}

/// Prints the warnings of a preview. Returns the reason for which the manager would refuse the plans, or an empty text.
std::string print_warnings(std::string_view preview, bool force) {
  std::string refusal;
  for_each_object(parse_object_or_empty(preview), "groups", [&](const boost::json::object& group) {
    if (const auto* const all = group.if_contains("warnings"); all && all->is_array())
      for (const boost::json::value& one : all->get_array())
        if (one.is_string())
          print_error_lines("warning: group " + text_field(group, "group") + ": " + std::string(one.get_string()));
    if (const auto* const same = group.if_contains("unchanged"); same && *same == true)
      print_error_lines("group " + text_field(group, "group") + ": unchanged, so its rollout stays as it is");
    if (refusal.empty() && !force) refusal = text_field(group, "refusal");
    if (refusal.empty()) refusal = text_field(group, "lost_name");
  });
  return refusal;
}

int preview_plans(const RolloutOptions& o, http::Request request) {
  int code = kDone;
  const auto preview = ask_node(o, std::move(request), code, kManagerAnswerMax);
  if (!preview) return code;
  code = print_document(o, *preview, fleet::preview_text);
  std::fflush(stdout);
  const std::string refusal = print_warnings(*preview, o.force);
  if (refusal.empty()) return code;
  print_error_lines(refusal);
  return kInvalid;
}

int apply_plans(const RolloutOptions& o) {
  auto text = io::read_text(o.file, 3 * fleet::kBundleMax);  // base64, perhaps in UTF-16
  if (!text) return report_error(kInvalid, text.error());
  http::Request request{.method = "POST", .target = fleet::kPreviewPath, .body = std::move(*text)};
  if (o.dry_run) return preview_plans(o, std::move(request));
  // The second request reports each error.
  if (const auto preview = try_node(o, request); preview && preview->status == 200) {
    if (!o.json) fmt::print("{}", fleet::preview_text(preview->body).value_or(""));
    std::fflush(stdout);
    print_warnings(preview->body, o.force);
  }
  request.target = std::string(fleet::kRolloutsPath) + (o.force ? "?force=true" : "");
  return print_answer(o, std::move(request), fleet::rollouts_text, kManagerAnswerMax);
}

Result<std::string> gateway_keys_text(std::string_view document) {
  PH_ASSIGN(const boost::json::object all, fleet::parse_document(document));
  std::string out = "name,key\n";
  for_each_object(all, "gateways", [&](const boost::json::object& gateway) {
    if (const auto facts = io::certificate_facts(text_field(gateway, "certificate")))
      out += printable(text_field(gateway, "name")) + "," + security::base64_encode(facts->public_key) + "\n";
  });
  return out;
}

int print_gateway_keys(const RolloutOptions& o) {
  return print_answer(o, {.target = fleet::kGatewayKeysPath}, gateway_keys_text, kManagerAnswerMax);
}

/// Returns the exit code, or the error of a file that is no complete update.
Result<int> send_update_file(const RolloutOptions& o) {
  PH_ASSIGN(const auto source, update::UpdateSource::open(o.file));
  const update::ReadBytes read = [&](std::span<char> into) { return source->read(into); };
  PH_ASSIGN(const update::UpdateHeader header, update::read_header(read));
  const std::string digest = update::sha256(header.bytes);
  uint64_t offset = 0;
  int code = kDone;
  const auto send = [&](const std::string& bytes) {
    const std::string target = fmt::format("{}/{}/{}", fleet::kUpdatesPath, digest, offset);
    offset += bytes.size();
    return ask_node(o, {.method = "PUT", .target = target, .body = bytes}, code, kManagerAnswerMax).has_value();
  };
  if (!send(header.bytes)) return code;
  for (const update::Part* part : header.manifest.parts())
    for (size_t i = 0; i < part->chunks.size(); ++i) {
      if (part->chunks[i].empty()) continue;
      std::string chunk(part->bytes_of(i), '\0');
      PH_TRY(update::read_exactly(read, chunk));
      if (update::sha256(chunk) != part->chunks[i])
        return fail(update::install_errors::damaged, fmt::format("the update is damaged behind byte {}", offset));
      if (!send(chunk)) return code;
    }
  if (!send({})) return code;
  const update::Manifest& manifest = header.manifest;
  return print_done(o,
                    admin::json_text({{"version", manifest.version},
                                      {"architecture", manifest.architecture},
                                      {"digest", digest},
                                      {"bytes", offset}}),
                    "This manager has version " + manifest.version + " for " + manifest.architecture + ".");
}

int upload_update(const RolloutOptions& o) {
  const auto code = send_update_file(o);
  return code ? *code : report_error(kInvalid, code.error());
}

Result<std::string> withdrawal_text(std::string_view) {
  return "The plans are withdrawn. The gateways keep their state.\n";
}

/// Prints the alarms about unsafe files: those of this gateway, or those that a manager's gateways have reported. They
/// stop no rollout, so its state does not show them.
int print_unsafe_alarms(const RolloutOptions& o, bool of_gateways) {
  constexpr size_t kGatewaysMax = 1000;
  int code = kDone;
  const std::string target = of_gateways ? list_target(fleet::kGatewaysPath, {{"trouble", "alarm"}}, kGatewaysMax)
                                         : std::string(admin::kAlarmsPath);
  const auto answer = ask_node(o, {.target = target}, code);
  if (!answer) return code;
  const auto document = fleet::parse_document(*answer);
  if (!document) return report_error(kFailed, document.error());
  const auto print = [](const boost::json::object& alarm, const std::string& detail) {
    if (text_field(alarm, "code") != settings::kUnsafeAlarm) return;
    fmt::print("critical {} {}: {}\n", settings::kUnsafeAlarm, printable(text_field(alarm, "about")),
               printable(detail));
  };
  for_each_object(*document, "data", [&](const boost::json::object& row) {
    if (!of_gateways) return print(row, text_field(row, "text"));
    for_each_object(row, "alarms", [&](const boost::json::object& alarm) {
      print(alarm, "on " + text_field(row, "name") + ", where `posthouse alarms` shows the remedy");
    });
  });
  return kDone;
}

/// Waits until no rollout of the options has anything left to do. Returns kDone if they have succeeded.
int await_rollouts(const RolloutOptions& o) {
  const auto timeout = settings::parse_duration(o.timeout);
  if (!timeout) return report_error(kInvalid, {"cli.bad_input", "--timeout: " + timeout.error()});
  for (const Instant end = io::steady_now() + *timeout;; ::poll(nullptr, 0, 1000)) {
    int code = kDone;
    const auto answer = ask_node(o, {.target = list_target(fleet::kRolloutsPath, {}, fleet::kGroupsMax)}, code);
    if (!answer) return code;
    bool busy = false;
    for_each_object(parse_object_or_empty(*answer), "data", [&](const boost::json::object& row) {
      if (!o.group.empty() && text_field(row, "group") != o.group) return;
      const std::string state = text_field(row, "state");
      const bool completed = row.contains("completed") && row.at("completed") == true;
      busy = busy || (state == "running" && (!completed || number_field(row, "under_way") > 0));
      if (state == "paused" || state == "stopped" || number_field(row, "failed") > 0) code = kFailed;
    });
    if (!busy) return code;
    if (io::steady_now() >= end) return report_error(kFailed, {"fleet.timeout", "the rollout is still running"});
  }
}

int show_rollouts(const RolloutOptions& o) {
  if (!o.group.empty()) return print_answer(o, {.target = rollout_path(o) + "/gateways"}, fleet::places_text);
  int code = kDone;
  const auto own = ask_node(o, {.target = std::string(fleet::kMemberPath)}, code);
  if (!own) return code;
  const auto member = fleet::parse_document(*own);
  const bool gateway = member && !text_field(*member, "upstream").empty();
  code = gateway ? print_fields(o, *own) : print_answer(o, {.target = fleet::kRolloutsPath}, fleet::rollouts_text);
  return code != kDone || o.json ? code : print_unsafe_alarms(o, !gateway);
}

int show_status(const RolloutOptions& o) {
  const int outcome = o.wait ? await_rollouts(o) : kDone;
  return outcome == kDone || outcome == kFailed ? std::max(outcome, show_rollouts(o)) : outcome;
}

Error reboot_machine() {
  if (const auto begun = host::run_checked({"systemctl", "reboot"}); !begun) return begun.error();
  ::poll(nullptr, 0, static_cast<int>(15min / 1ms));
  return {"fleet.no_restart", "the machine has not restarted"};
}

int run_fleet_agent(const RolloutOptions& o) {
  log_configure(LogLevel::info, host::journald_reads_stderr());
  host::FleetAgent::System system{.config = std::filesystem::absolute(o.config.empty() ? default_config() : o.config),
                                  .version = host::running_version(PH_VERSION),
                                  .open_machine = update::open_machine,
                                  .reboot = reboot_machine};
  if (const auto became = host::become_user_of_node(system.config); !became)
    return report_error(kFailed, became.error());
  if (auto machine = update::find_machine())
    system.machine = std::move(*machine);
  else if (machine.error().code != update::machine_errors::no_appliance)
    return report_error(kFailed, machine.error());
  return report_error(kFailed, host::FleetAgent(std::move(system)).run());
}

}  // namespace

void add_rollout_verbs(CLI::App& fleet, int& code) {
  const auto o = std::make_shared<RolloutOptions>();
  CLI::App* sign = fleet.add_subcommand("sign", "check and sign the plan of each gateway, on the operator's machine");
  add_name_argument(sign, "DIR", o->sign.directory, "directory with fleet.toml");
  sign->add_option("--group", o->sign.group, "only this group");
  sign->add_option("--key", o->sign.key, "file with the private key, here or in DIR; default: plan.key in DIR");
  sign->add_flag("--overwrite", o->sign.overwrite, "also replace configurations that were changed on their gateways");
  sign->add_flag("--move-queued", o->sign.move_queued,
                 "give the waiting events of removed targets to the targets that replace them");
  sign->add_flag("--clients-may-leave", o->sign.clients_may_leave,
                 "keep the change even if no client returns to a listener, or a certificate loses a name");
  sign->add_flag("--rollback", o->rollback, "sign the output of `fleet rollback --unsigned`, from standard input")
      ->excludes("--group");
  sign->add_flag("--dry-run", o->sign.dry_run, "change no file; the plans are only for `fleet apply --dry-run`")
      ->excludes("--rollback");
  sign->add_option("--signed-by", o->sign.signed_by, kSignedByHelp)->needs("--rollback");
  sign->add_flag("--json", o->json, "print the plans also on a terminal");
  sign->callback([o, &code] { code = sign_plans(*o); });

  add_node_verb(fleet, o, code, "upload", "store an update on this manager", upload_update)
      ->add_option("FILE", o->file, "update file or https:// address; default: standard input");
  add_node_verb(fleet, o, code, "keys", "print the public keys of the gateways, for the secrets of their plans",
                print_gateway_keys);
  CLI::App* apply = add_node_verb(fleet, o, code, "apply", "begin the rollouts of signed plans", apply_plans);
  apply->add_option("FILE", o->file, "output of `fleet sign`; default: standard input");
  apply->add_flag("--dry-run", o->dry_run, "only print the changes and warnings");
  apply->add_flag("--force", o->force, "also replace plans that the signing directory has no record of");
  CLI::App* status =
      add_node_verb(fleet, o, code, "status", "show the rollouts; on a gateway, its certificate and plan", show_status);
  status->add_option("GROUP", o->group, "show the gateways of this group");
  status->add_flag(
      "--wait", o->wait,
      "first wait for the results of all gateways with a recent contact; exit with 1 after a failure, pause or stop");
  status->add_option("--timeout", o->timeout, "longest wait")->capture_default_str()->needs("--wait");
  const auto add_change = [&](const char* name, const char* help, const char* method, const char* path,
                              ToText to_text = ph::fleet::rollouts_text) {
    const auto run = [method, path, to_text](const RolloutOptions& given) {
      return print_answer(given, {.method = method, .target = rollout_path(given) + path}, to_text);
    };
    add_name_argument(add_node_verb(fleet, o, code, name, help, run), "GROUP", o->group, "name of the group");
  };
  add_change("diff", "compare the plans of a group with its last good ones", "GET", "/diff", ph::fleet::diff_text);
  CLI::App* back =
      add_node_verb(fleet, o, code, "rollback",
                    "roll a group back to its last good configuration, with the waiting events", roll_group_back);
  add_name_argument(back, "GROUP", o->group, "name of the group");
  back->add_option("--key", o->sign.key, "file with the operator's private key");
  back->add_option("--signed-by", o->sign.signed_by, kSignedByHelp)->needs("--key");
  back->add_flag("--overwrite", o->sign.overwrite, "also replace configurations that were changed on their gateways")
      ->needs("--key");
  back->add_flag("--unsigned", o->only_print, "only print the plans, for `fleet sign --rollback` on another machine")
      ->excludes("--key");
  add_change("pause", "let no further gateway of a group apply its plan", "POST", "/pause");
  add_change("resume", "continue a rollout, and try its failed gateways again", "POST", "/resume");
  add_change("withdraw", "end the rollout of a group; its gateways keep their state", "DELETE", "", withdrawal_text);

  CLI::App* agent = fleet.add_subcommand("agent", "carry out the plans of this gateway; started by systemd");
  agent->add_option("-c,--config", o->config, "configuration of the gateway");
  agent->callback([o, &code] { code = run_fleet_agent(*o); });
}

}  // namespace ph::cli
