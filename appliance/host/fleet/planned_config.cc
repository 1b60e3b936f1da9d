#include "host/fleet/planned_config.h"

#include <filesystem>
#include <ranges>

#include "base/join.h"
#include "base/json_text.h"
#include "codec/json/read.h"
#include "core/fleet/desired.h"
#include "core/fleet/first_tables.h"
#include "core/settings/address.h"
#include "core/settings/fleet_template.h"
#include "core/settings/tree.h"
#include "core/settings/unsafe.h"
#include "host/fleet/plan_files.h"
#include "host/helper/durable_file.h"
#include "host/revisions/config_change.h"
#include "host/revisions/node_service.h"
#include "host/revisions/refusal.h"
#include "host/revisions/revert_timer.h"
#include "host/update/update_file.h"
#include "io/api_socket.h"
#include "io/appliance_paths.h"
#include "io/clock.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"
#include "io/config_files.h"

namespace ph::host {
namespace {

constexpr ErrorCode kNotApplied{"fleet.not_applied"};

/// Returns the errors without their places, because the operator has not seen the text.
Result<> without_errors(const std::vector<settings::Diagnostic>& diagnostics) {
  std::vector<std::string> messages;
  for (const settings::Diagnostic& d : diagnostics)
    if (d.severity == settings::Severity::error) messages.push_back(d.unsafe ? d.message + ": " + d.hint : d.message);
  return messages.empty() ? Result<>() : fail(fleet::kBadPlan, join_texts(messages, "; "));
}

/// A file is never replaced, so each revision keeps its authorities.
Result<std::string> store_authorities(const PlannedConfig& config, const std::string& digest, const RequestLine& line) {
  if (digest.empty()) return "";
  std::string path = std::filesystem::path(config.file).parent_path() / ("ca-" + digest.substr(0, 16) + ".crt");
  PH_ASSIGN(const std::string certificates, line.document(digest));
  PH_TRY(replace_file(path, certificates, rights_of(config.file)));
  return path;
}

std::unexpected<Error> change_failure(const HelperAnswer& answer) {
  if (answer.exit != kWouldLose)
    return fail(answer.exit == kInvalid      ? fleet::kBadPlan
                : answer.exit == kNotStarted ? kPlanReverted
                                             : kNotApplied,
                answer.text);
  std::vector<std::string> queues;
  for_each_object(answer.document, "queues", [&](const boost::json::object& queue) {
    queues.push_back("route " + text_field(queue, "route") + " to " + text_field(queue, "target"));
  });
  return fail(kStrandsEvents,
              "unsent events would have no reader: " + join_texts(queues) + "; `fleet sign --move-queued` moves them");
}

/// Returns the newest revision that the node has kept, and whose text passes the test.
std::optional<uint64_t> kept_revision(const std::string& file, const std::function<bool(const std::string&)>& test) {
  const RevisionLog log = RevisionLog::read(revisions_of(file));
  for (const Revision& each : log.revisions() | std::views::reverse)
    if (each.state == RevisionState::applied && test(log.text(each.number).value_or(""))) return each.number;
  return std::nullopt;
}

/// Returns the settings at a time in RFC 3339; nullopt if nothing was changed since, or the history does not show them.
std::optional<settings::Settings> settings_at(const RevisionLog& log, const std::string& time) {
  constexpr size_t kToSeconds = std::string_view("2027-01-01T00:00:00").size();
  const Revision* later = nullptr;
  for (const Revision& each : log.revisions() | std::views::reverse) {
    if (each.state != RevisionState::applied) continue;
    if (to_rfc3339(each.applied_at).substr(0, kToSeconds) <= time.substr(0, kToSeconds)) {
      // An edit by hand becomes a revision only with the next change, so it may have been in use already.
      if (!later || later->origin == "file was edited") break;
      return settings::parse(log.text(each.number).value_or(""), io::host_name()).settings;
    }
    later = &each;
  }
  return std::nullopt;
}

std::string bind_of(const settings::Settings& settings, const std::string& listener) {
  const auto found = std::ranges::find(settings.listeners, listener, &settings::Listener::name);
  return found == settings.listeners.end() ? "" : found->bind;
}

Result<> await_connections(const fleet::Plan& plan, const fleet::Health& before, const RequestLine& line,
                           const RequestLine::OnFault& on_fault) {
  const std::chrono::milliseconds confirm(plan.confirm_ms);
  const Instant deadline = io::steady_now() + confirm;
  if (const auto reached = line.await_manager(confirm); !reached)
    return fail(kPlanReverted, "no manager answered with the new configuration: " + reached.error().detail);
  return plan.rollback ? Result<>() : line.await_targets(before, deadline, on_fault);
}

}  // namespace

Result<PlannedConfig> PlannedConfig::read(const std::string& file, const std::string& version) {
  PH_ASSIGN(std::string text, io::read_config_text(file));
  auto settings = settings::parse(text, io::host_name()).settings;
  if (!settings) return fail(kNotApplied, file + " has errors");
  settings->api.socket = io::api_socket_to_ask(*settings);
  return PlannedConfig{file, version, std::move(text), std::move(*settings)};
}

std::string PlannedConfig::digest_of_keys(const std::string& content) const {
  return update::sha256(settings::planned_keys(io::with_stored_keys(content), settings.fleet.keep));
}

Result<std::string> PlannedConfig::render(const fleet::Plan& plan, const RequestLine& line) const {
  if (plan.configuration.empty() && plan.trust.empty()) return text;
  const settings::Value local = settings::read_tree(text);
  settings::Value tree = local;
  settings::Diagnostics diagnostics;
  if (!plan.configuration.empty()) {
    PH_ASSIGN(const std::string source, line.document(plan.configuration));
    tree = settings::read_template(source, diagnostics);
    settings::fill_values(tree, plan.values, diagnostics);
    PH_TRY(store_plan_files(*this, plan, line));
    settings::set_file_paths(tree, [&](const std::string& name) {
      const auto found = std::ranges::find(plan.files, name, &fleet::PlanFile::name);
      if (found == plan.files.end()) diagnostics.error({}, "the plan lacks the file " + name);
      return found == plan.files.end() ? name : path_of_plan_file(*this, *found);
    });
    settings::add_local_keys(tree, local, settings.fleet.keep, diagnostics);
  }
  PH_ASSIGN(const std::string authorities, store_authorities(*this, plan.trust.authorities, line));
  settings::set_trust(tree, plan.trust, authorities);
  settings::Outcome checked = settings::parse_tree(tree, io::host_name(), std::move(diagnostics));
  io::check_files(checked);
  const std::string keys = settings::write_tree(std::move(tree));
  std::string planned =
      "# From a plan of the fleet. After a change of its keys, only a plan with --overwrite applies.\n\n" + keys;
  // The plan that has updated this gateway was signed by the previous release, and has the template that is in use.
  // The node accepts an unsafe file only in the words in which it has found it, and this release may write others.
  if (!settings::unsafe_errors(checked).empty() && keys == settings::write_tree(local)) {
    settings::tolerate_unsafe(checked);
    planned = text;
  }
  PH_TRY(without_errors(checked.diagnostics));
  if (const auto absent = io::impossible_directories(planned, text); !absent.empty())
    return fail(fleet::kBadPlan, absent.front().message + "; " + absent.front().hint);
  if (checked.settings->node.name != settings.node.name) return fail(fleet::kBadPlan, "the plan would rename the node");
  return planned;
}

Result<> PlannedConfig::apply(const std::string& planned, const fleet::Plan& plan, const fleet::Health& before,
                              const RequestLine& line, const RequestLine::OnFault& on_fault) const {
  if (io::read_config_text(file) != text) return fail(kNotApplied, "another change came between");
  const auto service = service_of(file, file);
  ConfigChange change(file, version, *service);
  // An old template that was signed again is a rollback, so it must not fail at the events of the target that it
  // removes.
  const auto has_same_keys = [this, keys = digest_of_keys(planned)](const std::string& old) {
    return digest_of_keys(old) == keys;
  };
  const bool moves = plan.move_queued || kept_revision(file, has_same_keys);
  // This function takes the change back itself. The timer acts if this process ends.
  const HelperAnswer applied = change.apply(planned, {.confirm = std::chrono::milliseconds(plan.confirm_ms) + 1min,
                                                      .origin = kPlanOrigin,
                                                      .move_queued = moves,
                                                      .return_queued = true});
  if (applied.exit != 0) return change_failure(applied);
  const uint64_t revision = number_field(applied.document, "revision");
  const Result<> reached = await_connections(plan, before, line, on_fault);
  const RevisionLog log = RevisionLog::read(revisions_of(file));
  if (!log.pending() || log.pending()->revision != revision)
    return log.current() == revision
               ? Result<>()
               : fail(kPlanReverted, "the change was not confirmed in time, or was taken back on the gateway");
  const HelperAnswer ended = reached ? change.confirm() : change.revert(revision);
  if (reached) return ended.exit == 0 ? Result<>() : fail(kNotApplied, ended.text);
  const std::string& reason = reached.error().detail;
  return ended.exit == 0 ? fail(kPlanReverted, reason)
                         : fail(kNotApplied, reason + "; the revert failed: " + ended.text);
}

Result<std::string> PlannedConfig::kept_text(const std::string& digest) const {
  const auto revision = kept_revision(file, [&](const std::string& old) { return update::sha256(old) == digest; });
  if (!revision) return fail(kNotApplied, "the history lacks the previous configuration");
  return RevisionLog::read(revisions_of(file)).text(*revision);
}

Result<> PlannedConfig::apply_at_once(const std::string& content, const char* origin) const {
  const auto service = service_of(file, file);
  const HelperAnswer answer =
      ConfigChange(file, version, *service)
          .apply(content, {.origin = origin, .move_queued = true, .return_queued = true, .reverts = true});
  return answer.exit == 0 ? Result<>() : fail(kNotApplied, answer.text);
}

fleet::Health PlannedConfig::with_addresses_of_clients(fleet::Health health) const {
  const RevisionLog log = RevisionLog::read(revisions_of(file));
  for (fleet::Health::Listener& listener : health.listeners) {
    const auto then = settings_at(log, listener.newest);
    const std::string bind = then ? bind_of(*then, listener.name) : "";
    if (!bind.empty() && bind != bind_of(settings, listener.name)) listener.bind = bind;
  }
  return health;
}

fleet::Holdings PlannedConfig::holdings() const {
  const settings::Fleet& own = settings.fleet;
  const std::string authorities =
      settings.tls
          ? read_file(std::filesystem::path(file).parent_path() / settings.tls->ca, fleet::kTemplateMax).value_or("")
          : "";
  return {.keys = fleet::checksum_of(own.keys),
          .issuers = fleet::checksum_of(own.issuers),
          .authorities = fleet::checksum_of({update::sha256(authorities)}),
          .version = version,
          .passive = !own.allows("config") && !own.allows("update") && !own.allows("trust")};
}

bool PlannedConfig::is_invitation() const {
  const auto is_local = [](const settings::Listener& listener) {
    const auto address = settings::parse_host_port(listener.bind, false);
    return address && address->is_loopback();
  };
  const auto& agent = settings.agent;
  return settings.fleet.enrols && agent && agent->directories.empty() &&
         (agent->dir == fleet::kInvitedSourceDir || agent->exclude == std::vector<std::string>{"*"}) &&
         !settings.receiver && settings.inputs.empty() && settings.upstreams.size() == 1 &&
         std::ranges::all_of(settings.listeners, is_local);
}

bool PlannedConfig::pending() const {
  return RevisionLog::read(revisions_of(file)).pending().has_value();
}

Result<> PlannedConfig::revert() const {
  const auto service = service_of(file, file);
  const HelperAnswer reverted = ConfigChange(file, version, *service).revert(std::nullopt);
  return reverted.exit == 0 ? Result<>() : fail(kNotApplied, reverted.text);
}

}  // namespace ph::host
