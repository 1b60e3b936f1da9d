#include "host/fleet/agent.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <thread>
#include <utility>

#include "base/backoff.h"
#include "base/counted.h"
#include "base/join.h"
#include "base/log.h"
#include "core/fleet/desired.h"
#include "core/settings/fleet.h"
#include "host/fleet/planned_texts.h"
#include "host/fleet/removed_credentials.h"
#include "host/helper/durable_file.h"
#include "host/revisions/revert_timer.h"
#include "host/update/install.h"
#include "host/update/versions.h"
#include "io/clock.h"
#include "io/cluster_keys_file.h"
#include "io/directory_lock.h"
#include "io/random_seed.h"
#include "io/tls/crypto.h"
#include "service/events/output_context.h"
#include "service/fleet/rollout_api.h"

namespace ph::host {
namespace {

using fleet::Phase;
using std::chrono::milliseconds;

constexpr int kConfirmsOfVersion = 3;
constexpr Duration kSoakMin = 2s;  // the node renews its alarms once a second
constexpr const char* kHeldByManager = "the rollout permits no change now";

Result<> check_right(const settings::Fleet& fleet, const std::string& right) {
  return fleet.allows(right) ? Result<>()
                             : fail(fleet::kBadPlan, "`fleet.allow` of the gateway lacks \"" + right + "\"");
}

std::string skipped_update(const FleetAgent::System& system, const fleet::Plan& plan) {
  return system.machine || plan.updates.empty() ? "" : "no update, because it is no appliance";
}

/// Leaves out the clients that have connected at an earlier address of their listener.
fleet::Health without_moved_clients(const PlannedConfig& config, fleet::Health health) {
  const fleet::Health located = config.with_addresses_of_clients(health);
  for (size_t i = 0; i < health.listeners.size(); ++i)
    if (located.listeners[i].bind != health.listeners[i].bind) health.listeners[i].newest.clear();
  return health;
}

std::filesystem::file_time_type changed_at(const std::string& file) {
  std::error_code ignored;  // a missing file has the earliest time
  return std::filesystem::last_write_time(file, ignored);
}

/// Returns false if the file is unchanged after `longest`.
bool await_change(const std::string& file, std::filesystem::file_time_type seen, Duration longest) {
  for (Duration left = longest; left > 0s; left -= 1s) {
    std::this_thread::sleep_for(std::min<Duration>(left, 1s));
    if (changed_at(file) != seen) return true;
  }
  return false;
}

}  // namespace

FleetAgent::FleetAgent(System system)
    : system_(std::move(system)), path_(AgentState::path(system_.config)), random_(io::random_seed()) {}

Error FleetAgent::run() {
  const auto lock = io::DirectoryLock::take(std::filesystem::path(system_.config).parent_path(), "directory");
  if (!lock && lock.error().code == io::lock_errors::locked)
    return {lock.error().code, "another fleet agent uses " + system_.config};
  if (!lock) return lock.error();
  if (const auto loaded = load(); !loaded) return loaded.error();
  for (std::string logged;;) {
    const auto seen = changed_at(system_.config);
    const Result<> outcome = step();
    const std::string error = outcome ? "" : outcome.error().detail;
    if (std::exchange(logged, error) != error && !outcome) log_info("plan_delayed", {{"reason", error}});
    failures_ = outcome ? 0 : failures_ + 1;
    const Duration wait = outcome ? pause() : Backoff{2s, config_.settings.fleet.poll}.delay(failures_, random_);
    // The package starts the agent before the node has its invitation.
    if (!config_.settings.fleet.allow.empty())
      std::this_thread::sleep_for(wait);
    else if (await_change(system_.config, seen, wait))
      failures_ = 0;
  }
}

Duration FleetAgent::pause() {
  if (std::exchange(news_, false)) return {};
  const Duration poll =
      random_.jitter(is_under_way(state_.phase) ? config_.settings.fleet.poll : settings::idle_poll(config_.settings));
  const Duration left = soak_end_ ? *soak_end_ - io::steady_now() : poll;
  return left > -kSoakMin ? std::min(poll, std::max<Duration>(left, 1s)) : poll;
}

// --- the stored state

Result<> FleetAgent::load() {
  PH_ASSIGN(state_, AgentState::read(system_.config));
  return {};
}

/// After an error the new state is only in memory, so the caller must not change the machine.
Result<> FleetAgent::enter(Phase phase, std::string detail) {
  if (phase != state_.phase) {
    log_info("plan_advanced", {{"serial", state_.plan.serial}, {"phase", name_of(phase)}, {"detail", detail}});
    news_ = true;
    soak_end_.reset();
    fault_ = {};
  }
  state_.phase = phase;
  state_.detail = std::move(detail);
  std::string bytes = state_.bytes();
  if (bytes == stored_) return {};
  if (::mkdir(revisions_of(system_.config).c_str(), 0700) == 0)
    PH_TRY(sync_directory(std::filesystem::path(system_.config).parent_path()));
  PH_TRY(replace_file(path_, bytes, {0600, ::geteuid(), ::getegid()}));
  stored_ = std::move(bytes);
  remove_unused_texts(system_.config, state_);
  return {};
}

// --- one round

Result<> FleetAgent::step() {
  PH_ASSIGN(config_, PlannedConfig::read(system_.config, system_.version));
  line_.socket = config_.settings.api.socket;
  // A full disk must not stop the agent. Its next change of phase stores the renewed digests too.
  if (keep_planned_texts(config_, state_) == Digests::renewed) (void)enter(state_.phase, state_.detail);
  if (state_.phase == Phase::applying) return state_.staged.empty() ? recover() : judge_version();
  if (config_.settings.fleet.allow.empty()) return {};
  if (state_.plan.name != config_.settings.node.name) state_ = {};  // the disk is a copy of another gateway's
  // A new invitation has replaced the plan's configuration. As an edit, it would keep the shop without its listeners.
  if (config_.is_invitation() && is_edited()) state_ = {.removed = std::move(state_.removed)};
  if (state_.phase == Phase::soaking && state_.trial_failure.empty()) PH_TRY(soak());
  if (state_.phase == Phase::soaking && !state_.trial_failure.empty()) return end_trial();
  const fleet::Progress own{
      .serial = state_.plan.serial, .phase = state_.phase, .detail = state_.detail, .attempt = state_.attempt};
  PH_ASSIGN(const fleet::Orders orders, report(is_under_way(own.phase) ? own : rejected_.value_or(own)));
  news_ = false;
  if (orders.action) actions_.serve(config_, line_, {state_.plan.serial, state_.phase == Phase::soaking});
  if (!orders.plan.empty()) return take(orders);
  if (orders.serial != own.serial || (own.phase != Phase::loading && own.phase != Phase::waiting)) return {};
  return settle(carry_out());
}

Result<> FleetAgent::take(const fleet::Orders& orders) {
  // The request was about a rejected offer, so the manager lacks the state of the present plan.
  if (orders.serial == state_.plan.serial && std::exchange(rejected_, std::nullopt)) return {};
  const bool again = orders.serial == state_.plan.serial && is_failure(state_.phase) && orders.attempt > state_.attempt;
  auto plan = accepted(orders.plan, state_.plan.serial - (again ? 1 : 0));
  if (!plan) {
    log_error("plan_rejected", {{"serial", orders.serial}, {"reason", plan.error().detail}});
    rejected_ = {
        .serial = orders.serial, .phase = Phase::refused, .detail = plan.error().detail, .attempt = orders.attempt};
    PH_TRY(report(*rejected_));
    return {};
  }
  PH_ASSIGN(fleet::Health health, line_.health());
  health = config_.with_addresses_of_clients(std::move(health));
  rejected_.reset();
  fleet::remove_parts(*plan, orders.outdated);
  AgentState next{.plan = std::move(*plan),
                  .base = state_.base,
                  .whole = true,
                  .unchanged = true,
                  .configuration = state_.configuration,
                  .attempt = orders.attempt,
                  .removed = state_.removed,
                  .narrowed = state_.narrowed};
  next.first = is_new() && !next.plan.configuration.empty();
  // A first plan has a mistyped target, and its correction fails too. The invitation is no place to return to
  // (end_trial()), so the first plan is. No revert then moves the events of that target; the correction does.
  const bool corrects_first = is_new() && !state_.base.empty();
  if (corrects_first) next.plan.move_queued = true;
  for (const fleet::Health::Fault& alarm : health.alarms)
    if (alarm.critical) next.alarms.push_back(alarm.code);
  // A change that has not passed its soak time must not pass as unchanged with the next plan.
  if (!state_.unchanged && (is_under_way(state_.phase) || state_.phase == Phase::alarmed)) {
    next.unchanged = false;
    next.before = state_.phase == Phase::alarmed ? health : state_.before;
    // Clients that have returned prove nothing about the next plan.
    std::erase_if(next.before.listeners, [](const auto& old) { return old.returned || old.newest.empty(); });
    if (state_.plan.clients_may_leave || state_.phase == Phase::alarmed) next.before.listeners.clear();
    for (const fleet::Health::Listener& listener : health.listeners)
      if (std::ranges::count(next.before.listeners, listener.name, &fleet::Health::Listener::name) == 0)
        next.before.listeners.push_back(listener);
    // Nor is it a place to return to: if it has a mistyped port, the revert of the next plan would keep that.
    const std::string in_file = update::sha256(config_.text);
    const bool good = (orders.outdated & fleet::kFollowsGoodPlan) != 0 &&
                      fleet::holdings_of(next.plan) != fleet::holdings_of(state_.plan);
    if (!good && !corrects_first && (in_file == state_.applied || in_file == state_.unproven)) {
      next.applied = next.unproven = in_file;
      next.previous = state_.previous;
    }
  }
  state_ = std::move(next);
  return enter(Phase::loading);
}

Result<fleet::Plan> FleetAgent::accepted(ByteView bytes, uint64_t highest) const {
  const io::MbedCrypto crypto;
  const settings::Settings& local = config_.settings;
  return fleet::accept_plan(bytes, fleet::plan_verifier(crypto, local.fleet.keys), local.node.name, highest);
}

bool FleetAgent::is_edited() const {
  return !state_.base.empty() && !has_planned_keys(config_, state_.base) && !has_planned_keys(config_, state_.narrowed);
}

/// Returns true until a plan with a configuration has passed.
bool FleetAgent::is_new() const {
  return (state_.base.empty() && config_.is_invitation()) || (state_.first && state_.phase != Phase::done);
}

Result<fleet::Orders> FleetAgent::report(fleet::Progress progress, Duration timeout) {
  fleet::Holdings holdings = config_.holdings();
  holdings.configuration = state_.configuration;
  holdings.edited = is_edited();
  holdings.is_new = is_new();
  progress.holdings = peer::pack(holdings);
  progress.unchanged = progress.phase == Phase::done && state_.unchanged;
  auto orders = line_.report(std::move(progress), timeout);
  // The configuration has reached a manager before, so this is an outage, which is no reason for a revert. But
  // the time that a fault has lasted so far still counts, or a bad plan would stay for ever on an unreliable link.
  if (!orders) fault_.seen_at.reset();
  return orders;
}

/// Fetches the plan again, because the agent of release 0.2.0 has stored it without its newer members.
Result<> FleetAgent::complete_plan() {
  const uint64_t serial = state_.plan.serial;
  PH_ASSIGN(const fleet::Orders orders, report({serial - 1, Phase::loading}));
  if (orders.serial == serial && orders.plan.empty()) return fail(kNoManager, kHeldByManager);
  if (auto plan = accepted(orders.plan, serial - 1); plan && plan->serial == serial) {
    fleet::remove_parts(*plan, orders.outdated);
    state_.plan = std::move(*plan);
  }
  state_.whole = true;
  return {};
}

/// Ends the plan after a final error. Another error becomes the detail of its phase.
Result<> FleetAgent::settle(const Result<>& outcome) {
  if (outcome) return {};
  const Error& error = outcome.error();
  // Nothing would judge an unproven configuration after this plan, so it goes too.
  const bool unproven = update::sha256(config_.text) == state_.unproven;
  const auto end = [&](Phase phase) { return unproven ? go_back(phase, error.detail) : enter(phase, error.detail); };
  // The events may wait for a mistyped target of that configuration. Its revert moves them, and then the plan can
  // apply.
  if (error.code == kStrandsEvents) return end(unproven ? Phase::loading : Phase::refused);
  if (error.code == update::install_errors::damaged) {
    damaged_ = true;
    if (++state_.attempts >= kAttemptsMax) return end(Phase::refused);
  }
  if (error.code == fleet::kBadPlan) return end(Phase::refused);
  if (error.code == kPlanReverted) return end(Phase::reverted);
  state_.detail = error.detail;
  return outcome;
}

Result<> FleetAgent::carry_out() {
  if (!state_.whole) PH_TRY(complete_plan());
  const fleet::Plan& plan = state_.plan;
  if (!plan.configuration.empty()) PH_TRY(check_right(config_.settings.fleet, "config"));
  if (!plan.trust.empty()) PH_TRY(check_right(config_.settings.fleet, "trust"));
  if (plan.finalize) PH_TRY(check_right(config_.settings.fleet, "update"));
  if (state_.attempts >= kAttemptsMax)
    return fail(fleet::kBadPlan, std::to_string(kAttemptsMax) + " attempts have not ended: " + state_.detail);
  if (config_.pending()) return fail(kNoManager, "a change on the gateway waits for its confirmation");
  if (!plan.configuration.empty() && !plan.overwrite && is_edited())
    return enter(Phase::edited, "the configuration was changed on the gateway; `fleet sign --overwrite` replaces it");
  // Updates come first, because the template may use new keys.
  if (system_.machine) {
    PH_ASSIGN(const auto planned, next_update(plan, *system_.machine));
    if (planned) return install(*planned);
  }
  return configure();
}

Result<> FleetAgent::permission(Phase phase) {
  PH_ASSIGN(const fleet::Orders orders,
            report({state_.plan.serial, phase, phase == Phase::ready ? "" : state_.detail}));
  if (!orders.proceed || orders.serial != state_.plan.serial) return fail(kNoManager, kHeldByManager);
  permitted_at_ = io::steady_now();
  return {};
}

Result<> FleetAgent::prepare_change() {
  PH_TRY(permission(Phase::ready));
  if (state_.before.targets.empty()) {
    PH_ASSIGN(fleet::Health health, line_.health());
    state_.before = config_.with_addresses_of_clients(std::move(health));
  }
  state_.unchanged = false;
  return {};
}

Result<> FleetAgent::begin_change() {
  PH_TRY(prepare_change());
  ++state_.attempts;
  return enter(Phase::applying);
}

// --- the configuration

Result<> FleetAgent::configure() {
  const fleet::Plan& plan = state_.plan;
  PH_ASSIGN(std::string planned, config_.render(plan, line_));
  if (!plan.configuration.empty() && io::with_stored_keys(planned) != planned)
    return enter(Phase::edited, "a change by the API would override the plan; `posthouse config rollback 0` ends it");
  if (plan.rollback) {
    PH_ASSIGN(planned, without_removed(config_, planned, config_.text, state_.removed));
  } else {
    PH_TRY(remove_credentials(planned));
  }
  if (planned != config_.text) {
    state_.applied = update::sha256(planned);
    if (const std::string in_file = update::sha256(config_.text); in_file != state_.unproven)
      state_.previous = {in_file, state_.base, state_.configuration};
    state_.staged.clear();
    PH_TRY(begin_change());
    // A plan adds a datacenter with a wrong port, and the operator corrects it. A revert in between would drop the
    // queue of that datacenter. So the trial reports its fault, and continues as a soak time if a newer plan waits.
    // That of a first plan always does, because it ends without a revert (end_trial()).
    const auto continues = [this](const std::string& fault) {
      const auto orders = report(
          {.serial = state_.plan.serial, .phase = Phase::applying, .detail = fault, .attempt = state_.attempt}, 5s);
      return state_.first || (orders && !orders->plan.empty() && orders->serial > state_.plan.serial);
    };
    PH_TRY(config_.apply(planned, plan, state_.before, line_, continues));
    config_.text = planned;
  }
  return begin_soak();
}

/// A plan removes the password of a stolen device, and then fails for another reason. Its revert would admit the device
/// again. So the removals are a change of their own, which has no trial, and each way back ends there. The trial of the
/// plan begins afterwards, so it does not miss the removed device.
Result<> FleetAgent::remove_credentials(const std::string& planned) {
  const Removals removals = removals_between(config_, config_.text, planned);
  PH_ASSIGN(const std::string narrowed, without_removed(config_, config_.text, planned, removals.credentials));
  if (narrowed == config_.text) return {};
  PH_ASSIGN(const std::vector<std::string> in_use, line_.connected_users(removals.users));
  if (in_use.size() > 1 && !state_.plan.clients_may_leave)
    return fail(fleet::kBadPlan, "`fleet sign --clients-may-leave` is needed to remove or change the credentials of " +
                                     counted(in_use.size(), "connected device") + ": " + join_texts(in_use));
  PH_TRY(prepare_change());
  const bool unproven = update::sha256(config_.text) == state_.unproven;
  remember_removed(state_.removed, removals.credentials);
  state_.narrowed = config_.digest_of_keys(narrowed);
  if (unproven) state_.applied = state_.unproven = update::sha256(narrowed);
  ++state_.attempts;
  PH_TRY(enter(state_.phase, state_.detail));
  PH_TRY(config_.apply_at_once(narrowed, "removed credentials of a fleet plan"));
  --state_.attempts;
  config_.text = narrowed;
  log_info("plan_removed_credentials", {{"serial", state_.plan.serial}, {"removed", join_texts(removals.credentials)}});
  line_.forget_left_clients(state_.before);
  return {};
}

/// Continues after a change of the configuration that has not ended.
Result<> FleetAgent::recover() {
  const bool in_file = update::sha256(config_.text) == state_.applied;
  if (in_file && !config_.pending()) return begin_soak();
  if (in_file) PH_TRY(config_.revert());
  return enter(Phase::loading, state_.detail.empty() ? "the change was interrupted" : state_.detail);
}

// --- the soak time

Result<> FleetAgent::begin_soak() {
  const fleet::Plan& plan = state_.plan;
  if (!plan.configuration.empty()) {
    state_.base = config_.digest_of_keys(config_.text);
    state_.configuration = fleet::holdings_of(plan).configuration;
  }
  PH_ASSIGN(const bool finalizing, finalizes());
  if (finalizing && state_.unchanged) PH_TRY(prepare_change());
  state_.attempts = 0;
  return enter(state_.unchanged ? Phase::done : Phase::soaking, skipped_update(system_, plan));
}

Result<> FleetAgent::soak() {
  PH_ASSIGN(const fleet::Health health, line_.health());
  for (const fleet::Health::Fault& alarm : health.alarms)
    if (alarm.critical && std::ranges::count(state_.alarms, alarm.code) == 0)
      return enter(Phase::alarmed, "new critical alarm " + alarm.code);
  const Instant now = io::steady_now();
  // A new gateway has nothing to lose, except its way back to the previous version.
  const uint64_t soak_ms = state_.first && !state_.plan.finalize ? 0 : state_.plan.soak_ms;
  if (!soak_end_) soak_end_ = now + std::max<Duration>(milliseconds(soak_ms), kSoakMin);
  const std::string fault = fault_of_change(health);
  state_.detail = fault.empty() ? skipped_update(system_, state_.plan) : fault;
  if (fault.empty()) {
    fault_ = {};
    if (now < *soak_end_) return {};
    if (const std::string quiet = fleet::unverified_entrances(state_.before, without_moved_clients(config_, health));
        !quiet.empty())
      state_.detail += (state_.detail.empty() ? "" : "; ") + quiet;
    return finish();
  }
  fault_.lasted += now - std::exchange(fault_.seen_at, now).value_or(now);
  if (fault_.lasted < milliseconds(state_.plan.confirm_ms)) return {};
  state_.trial_failure = fault;
  return enter(Phase::soaking, fault);
}

std::string FleetAgent::fault_of_change(const fleet::Health& health) {
  const fleet::Plan& plan = state_.plan;
  fleet::note_returned_clients(state_.before, health);
  if (plan.rollback || state_.before.targets.empty()) return {};
  if (std::string fault = fleet::new_fault(state_.before, health); !fault.empty() || plan.clients_may_leave)
    return fault;
  line_.await_clients(state_.before, std::min<Duration>(config_.settings.fleet.poll, milliseconds(plan.confirm_ms)));
  return fleet::deserted_listener(state_.before);
}

/// Takes the configuration back after a lasting fault. It can be repeated after a crash.
///
/// A new shop gets its first plan while the second datacenter is down. Its invitation has neither listeners nor that
/// datacenter, so a revert would lock out the devices, and drop the queue. Hence a first plan fails, but stays.
Result<> FleetAgent::end_trial() {
  const AgentState::Previous& previous = state_.previous;
  const std::string& fault = state_.trial_failure;
  const std::string in_file = update::sha256(config_.text);
  const bool back = in_file == previous.text || has_planned_keys(config_, state_.narrowed);
  if (state_.first || previous.text.empty() || (in_file != state_.applied && !back))
    return enter(Phase::alarmed, fault);
  if (config_.pending()) return config_.revert();
  return go_back(Phase::reverted, fault);
}

/// The revision may be from before a removal, if a plan has cut the soak time of another one short.
Result<> FleetAgent::return_to(const std::string& digest) {
  PH_ASSIGN(const std::string stored, config_.kept_text(digest));
  PH_ASSIGN(const std::string text, without_removed(config_, stored, config_.text, state_.removed));
  if (text != stored) {
    state_.narrowed = config_.digest_of_keys(text);
    (void)enter(state_.phase, state_.detail);  // a full disk must not prevent the revert
  }
  return config_.apply_at_once(text, "revert of a fleet plan");
}

Result<> FleetAgent::go_back(Phase outcome, const std::string& fault) {
  const AgentState::Previous& previous = state_.previous;
  if (const auto back = return_to(previous.text); !back)
    return enter(Phase::alarmed, fault + "; the revert failed: " + back.error().detail);
  state_.base = previous.base;
  state_.configuration = previous.configuration;
  return enter(outcome, fault);
}

Result<bool> FleetAgent::finalizes() const {
  // A package that has skipped the update keeps its way back.
  if (!state_.plan.finalize ||
      (fleet::lacking(config_.holdings(), fleet::holdings_of(state_.plan)) & fleet::parts::version))
    return false;
  return line_.can_finalize();
}

Result<> FleetAgent::finish() {
  PH_ASSIGN(const bool finalizing, finalizes());
  if (!finalizing) return enter(Phase::done, state_.detail);
  // This step cannot be undone, so a rollout that has stopped meanwhile holds it.
  if (!permission(Phase::ready)) return enter(Phase::soaking, "finalizing waits for the rollout");
  const Result<> finalized = line_.finalize();
  if (finalized) return enter(Phase::done, state_.detail);
  return enter(++state_.attempts < kAttemptsMax ? Phase::soaking : Phase::refused,
               "not finalized: " + finalized.error().detail);
}

// --- updates

bool FleetAgent::in_window() const {
  const auto hours = settings::parse_hours(config_.settings.fleet.window);
  return !hours || hours->holds(relay::local_minute(io::wall_now()));
}

Result<> FleetAgent::install(const fleet::PlanUpdate& planned) {
  PH_TRY(check_right(config_.settings.fleet, "update"));
  // The health gate has the boot partition meanwhile.
  if (!update::Versions::load(system_.machine->state).is(system_.machine->root_hash, update::VersionState::good))
    return fail(update::install_errors::not_blessed, "the running version waits for its health gate");
  const FetchPiece fetch = [&](uint64_t offset, uint64_t bytes) -> Result<std::string> {
    if (state_.phase == Phase::loading && io::steady_now() > permitted_at_ + config_.settings.fleet.poll)
      PH_TRY(permission(Phase::loading));
    PH_ASSIGN(std::string piece, line_.ask({link::Ask::Kind::update,
                                            peer::pack(fleet::PieceRequest{planned.digest, offset, damaged_, bytes})}));
    damaged_ = false;
    state_.detail.clear();
    return piece;
  };
  if (state_.phase == Phase::loading) {
    PH_TRY(permission(Phase::loading));
    PH_ASSIGN(const update::OpenMachine open, system_.open_machine());
    PH_ASSIGN(state_.staged, download_.stage(open.machine, planned, fetch));
    return enter(Phase::waiting, in_window() ? "" : "the restart waits for fleet.window");
  }
  if (!in_window()) return {};
  PH_TRY(begin_change());
  {
    PH_ASSIGN(const update::OpenMachine open, system_.open_machine());
    PH_TRY(download_.activate(open.machine, planned, fetch));
  }
  return std::unexpected(system_.reboot());
}

/// Runs in the new version, and in the previous one if that has started again. The health gate ignores upstreams, so
/// it would keep a version that cannot connect.
Result<> FleetAgent::judge_version() {
  const update::Machine machine = system_.machine.value_or(update::Machine{});
  const auto is = [&](update::VersionState wanted) {
    return update::Versions::load(machine.state).is(state_.staged, wanted);
  };
  if (machine.root_hash != state_.staged) {
    if (is(update::VersionState::failed)) return enter(Phase::rolled_back, "the new version failed its health gate");
    if (!state_.trial_failure.empty()) return enter(Phase::rolled_back, state_.trial_failure);
    return enter(Phase::loading, state_.detail.empty() ? "the new version has not started" : state_.detail);
  }
  if (!is(update::VersionState::good)) {
    state_.started = machine.root_hash;  // for check_fleet_agent()
    PH_TRY(enter(Phase::applying));
    return fail(update::install_errors::not_blessed, "the new version waits for its health gate");
  }
  if (state_.trial_failure.empty()) {
    const Result<> reached = line_.await_manager(kConfirmsOfVersion * milliseconds(state_.plan.confirm_ms));
    if (reached) {
      state_.attempts = 0;
      return enter(Phase::loading);
    }
    state_.trial_failure = "no manager answered version " + machine.version + ": " + reached.error().detail;
    // A full disk must not prevent the rollback. The previous version then counts an attempt.
    if (const auto stored = enter(Phase::applying); !stored)
      log_error("plan_not_stored", {{"error", stored.error().to_string()}});
  }
  {
    PH_ASSIGN(const update::OpenMachine open, system_.open_machine());
    const auto selected = update::select_other_slot(open.machine);
    // An operator has finalized during the trial, so only this version can go on. It tries the manager again.
    if (!selected && selected.error().code == update::install_errors::unreadable_data) state_.trial_failure.clear();
    if (!selected) return std::unexpected(selected.error());
  }
  return std::unexpected(system_.reboot());
}

}  // namespace ph::host
