#include "daemon/config.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "base/join.h"
#include "base/log.h"
#include "core/settings/difference.h"
#include "core/settings/scope.h"
#include "core/settings/tree.h"
#include "core/settings/unsafe.h"
#include "host/helper/durable_file.h"
#include "host/revisions/queues.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"
#include "io/config_files.h"
#include "node/stranded_queues.h"

namespace ph {
namespace {

/// Returns the errors without their places: the operator has not seen the merged text.
std::unexpected<Error> invalid_settings(const std::vector<settings::Diagnostic>& diagnostics) {
  std::vector<std::string> messages;
  for (const settings::Diagnostic& d : diagnostics)
    if (d.severity == settings::Severity::error) messages.push_back(d.unsafe ? d.message + ": " + d.hint : d.message);
  return fail(config::errors::invalid, join_texts(messages, "; "));
}

/// Returns the settings, even if they are unsafe.
Result<settings::Settings> valid_settings(settings::Outcome outcome) {
  settings::tolerate_unsafe(outcome);
  if (!outcome.settings || outcome.errors() > 0) return invalid_settings(outcome.diagnostics);
  return std::move(*outcome.settings);
}

/// Returns the decisions that name queues of this node. The others are for other nodes or revisions.
host::QueueDecision own_decisions(const std::vector<host::Queue>& queues, const config::QueueDecisions& all,
                                  const settings::Settings& fresh) {
  host::QueueDecision out;
  const auto add_fitting = [&](const std::vector<std::string>& from, std::vector<std::string>& to) {
    for (const std::string& decision : from) {
      to.push_back(decision);
      if (!host::plan_queues(queues, out, fresh)) to.pop_back();
    }
  };
  add_fitting(all.moves, out.moves);
  add_fitting(all.drops, out.drops);
  return out;
}

/// Returns the content of those queues that have any.
std::vector<config::StrandedQueue> waiting_in(const std::vector<host::Queue>& queues,
                                              const std::vector<admin::RouteRow>& rows) {
  std::vector<config::StrandedQueue> out;
  for (const admin::RouteRow& row : rows) {
    const auto is_row = [&](const host::Queue& q) {
      return q.route == row.route && q.target == row.target && !q.empty();
    };
    if (std::ranges::any_of(queues, is_row))
      out.push_back(
          {row.route, row.target, row.counters.queued, row.counters.queued_bytes + row.counters.unread_bytes});
  }
  return out;
}

}  // namespace

NodeConfig::NodeConfig(Daemon& node, std::string file, const config::Position& start)
    : node_(node),
      name_(node.assembly().settings()->node.name),
      file_(std::move(file)),
      overlay_(start.overlay),
      applier_(node.loop(), node.assembly().storage().tables(), *this, start),
      coordinator_(node.loop(), node.assembly().storage().tables(), node.assembly().peers(), *this, applier_),
      api_(node.assembly().storage().tables(), *this, applier_, coordinator_) {
  api_.add_routes(node.api_routes());
  node.monitor().set_config_alarms([this](std::vector<admin::Alarm>& to) { add_alarms(to); });
  find_unsafe();
  compare_with_file(false);
  if (node.assembly().peers() && (joins() || node.assembly().storage().tables().shared())) {
    node.assembly().broker()->broker().hold_listeners();
    applier_.when_caught_up([&node] { node.open_listeners(); });
  }
}

Result<> NodeConfig::reload_file(std::string file, std::string queue_decisions) {
  settings::Outcome outcome = io::parse_config_with_files(overlay_.over(file));
  const std::vector<settings::Diagnostic> unsafe = settings::unsafe_errors(outcome);
  PH_ASSIGN(settings::Settings fresh, valid_settings(std::move(outcome)));
  if (!unsafe.empty() && settings::node_part(file) != settings::node_part(file_)) {
    if (io::parse_config_with_files(file).errors() > 0) return invalid_settings(unsafe);
    PH_TRY(refuse_new(unsafe));
  }
  PH_TRY(node_.reload(std::move(fresh), std::move(queue_decisions)));
  const bool edited = !overlay_.keys.empty() && settings::cluster_keys(file) != settings::cluster_keys(file_);
  file_ = std::move(file);
  find_unsafe();
  compare_with_file(edited || !conflict_.empty());
  applier_.retry();
  return {};
}

/// File and cluster keys change one after the other. If both are unsafe, the repair of the first must not fail at the
/// errors of the second.
Result<> NodeConfig::refuse_new(const std::vector<settings::Diagnostic>& unsafe) const {
  for (const settings::Diagnostic& each : unsafe)
    if (std::ranges::count(unsafe_, each.message, &settings::Diagnostic::message) == 0) return invalid_settings(unsafe);
  return {};
}

void NodeConfig::find_unsafe() {
  const std::string used = overlay_.over(file_);
  unsafe_ = settings::unsafe_errors(io::parse_config_with_files(used));
  if (used == file_ || unsafe_.empty()) return;
  const std::vector<settings::Diagnostic> own = settings::unsafe_errors(io::parse_config_with_files(file_));
  for (settings::Diagnostic& each : unsafe_) {
    const auto same = std::ranges::find(own, each.message, &settings::Diagnostic::message);
    each.place = same == own.end() ? settings::Place{} : same->place;
  }
}

/// Reports keys of the file or of the overlay that have no effect. `edited`: the operator has changed cluster keys in
/// the file, and probably expects an effect.
void NodeConfig::compare_with_file(bool edited) {
  conflict_.clear();
  if (overlay_.keys.empty()) return;
  if (!overlay_.applies_to(file_)) {
    conflict_ = fmt::format(
        "posthouse.toml replaces revision {0}, which was made for another file; choose with "
        "`posthouse config rollback {0}` or, for the file, `posthouse config rollback 0`",
        applier_.position().used);
    return;
  }
  const std::string keys =
      join_texts(settings::differences(settings::write_tree(settings::read_tree(file_)), overlay_.over(file_)));
  if (keys.empty()) return;
  log_info("configuration_file_overridden", {{"revision", applier_.position().used}, {"keys", keys}});
  if (edited) conflict_ = "cluster keys in posthouse.toml have no effect until `posthouse config apply`: " + keys;
}

void NodeConfig::add_alarms(std::vector<admin::Alarm>& to) const {
  if (const auto& failure = applier_.failure())
    to.push_back({"configuration_failed", "configuration",
                  failure->text + "; remove the cause, or use `posthouse config skip` or `fast-forward`"});
  if (!conflict_.empty()) to.push_back({"configuration_not_applied", "cluster keys", conflict_});
  constexpr size_t kShownMax = 20;  // the list of alarms has a limit, and other alarms must fit into it
  for (size_t i = 0; i < std::min(unsafe_.size(), kShownMax); ++i) {
    const settings::Diagnostic& each = unsafe_[i];
    to.push_back({"configuration_unsafe",
                  each.place.line > 0
                      ? fmt::format("posthouse.toml:{}:{}", each.place.line, each.place.column)
                      : fmt::format("{}, error {}", overlay_.keys.empty() ? "posthouse.toml" : "cluster keys", i + 1),
                  each.message + "; " + each.hint +
                      ". Until then, any other edit of the file is refused, and can prevent the next start"});
  }
  for (const auto& [id, text] : node_.assembly().access().store().dead_rules())
    to.push_back({"configuration_unsafe",
                  id == 0 ? "[[broker.acl]]" : fmt::format("rule {} of `posthouse acl list`", id), text});
}

Result<NodeConfig::Checked> NodeConfig::prepare(const Step& step) const {
  settings::Outcome outcome = settings::parse(step.overlay.over(file_), io::host_name());
  io::check_files(outcome);
  std::vector<settings::Diagnostic> unsafe = settings::unsafe_errors(outcome);
  PH_ASSIGN(settings::Settings fresh, valid_settings(std::move(outcome)));
  if (node_.assembly().events().changing())  // its queues are unknown meanwhile
    return fail(config::errors::unavailable, "the node is applying another change of its routes");
  std::vector<host::Queue> queues;
  const std::vector<admin::RouteRow> rows = node_.monitor().routes().rows();
  for (const admin::RouteRow& row : rows)
    queues.push_back(
        {row.route, row.target, row.counters.queued, row.counters.unread_bytes, row.counters.awaiting_far > 0});
  host::remove_read(queues, fresh);
  PH_ASSIGN(const host::QueuePlan plan, host::plan_queues(queues, own_decisions(queues, step.queues, fresh), fresh));
  for (const host::Queue& queue : plan.undecided)
    if (!queue.empty() && !step.reverts)
      return fail(config::errors::events_waiting,
                  fmt::format("unsent events of {0} would have no reader; choose --move-queued {0}=NEW_TARGET or "
                              "--drop-queued {0}",
                              queue.name()));
  Checked out{std::move(fresh), {}, std::move(unsafe), waiting_in(plan.undecided, rows)};
  if (!plan.moves.empty() || !plan.drops.empty())
    out.queue_decisions = host::queues_document(std::to_string(node_.loop().random().next()), plan);
  return out;
}

std::vector<config::StrandedQueue> NodeConfig::stranded() const {
  return node::stranded_queues(node_.assembly().events());
}

std::vector<config::StrandedQueue> NodeConfig::stranded_by(const Step& step) const {
  auto checked = prepare(step);
  return checked ? std::move(checked->stranded) : std::vector<config::StrandedQueue>();
}

Result<> NodeConfig::check(const Step& step) const {
  PH_ASSIGN(const Checked checked, prepare(step));
  return is_way_back(step.overlay) ? Result<>() : refuse_new(checked.unsafe);
}

/// Until `finalize`, a stored revision may return even if it is unsafe. Its repair can need a key that the previous
/// release refuses, and the way back to that release would otherwise be closed.
bool NodeConfig::is_way_back(const config::Overlay& overlay) const {
  auto& storage = node_.assembly().storage();
  if (storage.data_level() == kCurrentLevel || overlay == overlay_) return false;
  return overlay.keys.empty() || std::ranges::any_of(applier_.log().revisions, [&](const config::Revision& each) {
           const auto stored = config::read_overlay(storage.tables(), each.number);
           return stored && stored->keys == overlay.keys;
         });
}

/// A revision in the log is stored data, perhaps of the previous release. It applies even if it is unsafe.
void NodeConfig::apply(const Step& step, table::Done done) {
  if (node_.stopping()) return;  // the next start applies it
  auto checked = prepare(step);
  if (!checked) return done(std::unexpected(std::move(checked).error()));
  if (auto begun = node_.reload(std::move(checked->settings), std::move(checked->queue_decisions)); !begun)
    return done(std::move(begun));
  node_.when_reloaded(
      [this, before = std::exchange(overlay_, step.overlay), done = std::move(done)](const Result<>& outcome) mutable {
        if (!outcome) {  // only the event plane has its previous settings again
          overlay_ = std::move(before);
          if (const auto back = reload_file(file_, {}); !back) node_.monitor().note_reload(back.error().to_string());
        }
        find_unsafe();
        done(outcome);
      });
}

void NodeConfig::store(const config::Position& position, port::Task done) {
  compare_with_file(false);
  // After a failure the next start begins with an older revision and catches up.
  const auto write = [path = io::cluster_keys_path(*node_.assembly().settings()), bytes = config::encode(position)] {
    if (const auto stored = host::replace_file(path, bytes, {0600, ::geteuid(), ::getegid()}); !stored)
      log_error("configuration_not_stored", {{"error", stored.error().to_string()}});
  };
  node_.disk().run(write, std::move(done));
}

}  // namespace ph
