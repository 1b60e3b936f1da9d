#include "host/fleet/agent.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <thread>
#include <utility>

#include "base/backoff.h"
#include "base/log.h"
#include "core/settings/fleet.h"
#include "host/helper/durable_file.h"
#include "host/revisions/revert_timer.h"
#include "host/update/install.h"
#include "host/update/versions.h"
#include "io/clock.h"
#include "io/cluster_keys_file.h"
#include "io/directory_lock.h"
#include "io/random_seed.h"
#include "io/tls/crypto.h"
#include "port/files.h"
#include "service/events/output_context.h"
#include "service/fleet/rollout_api.h"

namespace ph::host {
namespace {

using fleet::Phase;
using std::chrono::milliseconds;

constexpr int kConfirmsOfVersion = 3;
constexpr size_t kStateMax = 1024UL * 1024;
constexpr const char* kHeldByManager = "the rollout permits no change now";

Result<> check_right(const settings::Fleet& fleet, const std::string& right) {
  return fleet.allows(right) ? Result<>()
                             : fail(fleet::kBadPlan, "`fleet.allow` of the gateway lacks \"" + right + "\"");
}

}  // namespace

FleetAgent::FleetAgent(System system)
    : system_(std::move(system)), path_(revisions_of(system_.config) + "/plan"), random_(io::random_seed()) {}

Error FleetAgent::run() {
  const auto lock = io::DirectoryLock::take(std::filesystem::path(system_.config).parent_path(), "directory");
  if (!lock && lock.error().code == io::lock_errors::locked)
    return {lock.error().code, "another fleet agent uses " + system_.config};
  if (!lock) return lock.error();
  if (const auto loaded = load(); !loaded) return loaded.error();
  for (std::string logged;;) {
    const Result<> outcome = step();
    const std::string error = outcome ? "" : outcome.error().detail;
    if (std::exchange(logged, error) != error && !outcome) log_info("plan_delayed", {{"reason", error}});
    failures_ = outcome ? 0 : failures_ + 1;
    std::this_thread::sleep_for(outcome ? pause() : Backoff{2s, config_.settings.fleet.poll}.delay(failures_, random_));
  }
}

Duration FleetAgent::pause() {
  if (std::exchange(news_, false)) return {};
  const Duration poll =
      random_.jitter(is_under_way(state_.phase) ? config_.settings.fleet.poll : settings::idle_poll(config_.settings));
  return soak_end_ ? std::min(poll, std::max<Duration>(*soak_end_ - io::steady_now(), 1s)) : poll;
}

// --- the stored state

Result<> FleetAgent::load() {
  auto bytes = read_file(path_, kStateMax);
  if (!bytes) return bytes.error().code == port::file_errors::not_found ? Result<>() : std::unexpected(bytes.error());
  Reader in(*bytes);
  const ByteView packed = in.take(bytes->size() - sizeof(uint32_t));
  auto state = in.fixed<uint32_t>() == crc32c(packed) ? peer::unpack<State>(packed) : std::nullopt;
  if (!state) return fail("fleet.bad_state", path_ + " is damaged; without it, the gateway also accepts older plans");
  state_ = std::move(*state);
  stored_ = std::move(*bytes);
  return {};
}

/// After an error the new state is only in memory, so the caller must not change the machine.
Result<> FleetAgent::enter(Phase phase, std::string detail) {
  if (phase != state_.phase) {
    log_info("plan_advanced", {{"serial", state_.plan.serial}, {"phase", name_of(phase)}, {"detail", detail}});
    news_ = true;
    soak_end_.reset();
  }
  state_.phase = phase;
  state_.detail = std::move(detail);
  std::string bytes = peer::pack(state_);
  put_fixed(bytes, crc32c(bytes));
  if (bytes == stored_) return {};
  if (::mkdir(revisions_of(system_.config).c_str(), 0700) == 0)
    PH_TRY(sync_directory(std::filesystem::path(system_.config).parent_path()));
  PH_TRY(replace_file(path_, bytes, {0600, ::geteuid(), ::getegid()}));
  stored_ = std::move(bytes);
  return {};
}

// --- one round

Result<> FleetAgent::step() {
  PH_ASSIGN(config_, PlannedConfig::read(system_.config, system_.version));
  line_.socket = config_.settings.api.socket;
  if (state_.phase == Phase::applying) return state_.staged.empty() ? recover() : judge_version();
  if (config_.settings.fleet.allow.empty()) return {};
  if (state_.phase == Phase::soaking) PH_TRY(soak());
  const fleet::Progress own{state_.plan.serial, state_.phase, state_.detail};
  PH_ASSIGN(const fleet::Orders orders, line_.report(is_under_way(own.phase) ? own : rejected_.value_or(own)));
  news_ = false;
  if (orders.action) actions_.serve(config_, line_, {state_.plan.serial, state_.phase == Phase::soaking});
  if (!orders.plan.empty()) return take(orders);
  if (orders.serial != own.serial || (own.phase != Phase::loading && own.phase != Phase::waiting)) return {};
  return settle(carry_out());
}

Result<> FleetAgent::take(const fleet::Orders& orders) {
  // The request was about a rejected offer, so the manager lacks the state of the present plan.
  if (orders.serial == state_.plan.serial && std::exchange(rejected_, std::nullopt)) return {};
  const io::MbedCrypto crypto;
  const settings::Settings& local = config_.settings;
  auto plan = fleet::accept_plan(orders.plan, fleet::plan_verifier(crypto, local.fleet.keys), local.node.name,
                                 state_.plan.serial);
  if (!plan) {
    log_error("plan_rejected", {{"serial", orders.serial}, {"reason", plan.error().detail}});
    rejected_ = {orders.serial, Phase::refused, plan.error().detail};
    PH_TRY(line_.report(*rejected_));
    return {};
  }
  PH_ASSIGN(auto alarms, line_.critical_alarms());
  rejected_.reset();
  state_ = {.plan = std::move(*plan), .base = state_.base, .alarms = std::move(alarms)};
  return enter(Phase::loading);
}

/// Ends the plan after a final error. Another error becomes the detail of its phase.
Result<> FleetAgent::settle(const Result<>& outcome) {
  if (outcome) return {};
  const Error& error = outcome.error();
  if (error.code == update::install_errors::damaged) {
    damaged_ = true;
    if (++state_.attempts >= kAttemptsMax) return enter(Phase::refused, error.detail);
  }
  if (error.code == fleet::kBadPlan) return enter(Phase::refused, error.detail);
  if (error.code == kPlanReverted) return enter(Phase::reverted, error.detail);
  state_.detail = error.detail;
  return outcome;
}

Result<> FleetAgent::carry_out() {
  const fleet::Plan& plan = state_.plan;
  if (!plan.configuration.empty()) PH_TRY(check_right(config_.settings.fleet, "config"));
  if (!plan.trust.empty()) PH_TRY(check_right(config_.settings.fleet, "trust"));
  if (state_.attempts >= kAttemptsMax)
    return fail(fleet::kBadPlan, std::to_string(kAttemptsMax) + " attempts have not ended: " + state_.detail);
  if (config_.pending()) return fail(kNoManager, "a change on the gateway waits for its confirmation");
  if (!plan.configuration.empty() && !plan.overwrite && !state_.base.empty() &&
      state_.base != config_.digest_of_keys(config_.text))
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
            line_.report({state_.plan.serial, phase, phase == Phase::ready ? "" : state_.detail}));
  if (!orders.proceed || orders.serial != state_.plan.serial) return fail(kNoManager, kHeldByManager);
  permitted_at_ = io::steady_now();
  return {};
}

Result<> FleetAgent::begin_change() {
  PH_TRY(permission(Phase::ready));
  ++state_.attempts;
  return enter(Phase::applying);
}

// --- the configuration

Result<> FleetAgent::configure() {
  const fleet::Plan& plan = state_.plan;
  PH_ASSIGN(const std::string planned, config_.render(plan, line_));
  if (!plan.configuration.empty() && io::with_stored_keys(planned) != planned)
    return enter(Phase::edited, "a change by the API would override the plan; `posthouse config rollback 0` ends it");
  if (planned != config_.text) {
    state_.applied = update::sha256(planned);
    state_.staged.clear();
    PH_TRY(begin_change());
    PH_TRY(config_.apply(planned, milliseconds(plan.confirm_ms), line_));
  }
  if (!plan.configuration.empty()) state_.base = config_.digest_of_keys(planned);
  return enter(Phase::soaking, system_.machine || plan.updates.empty() ? "" : "no update, because it is no appliance");
}

/// Continues after a change of the configuration that has not ended.
Result<> FleetAgent::recover() {
  const bool in_file = update::sha256(config_.text) == state_.applied;
  if (in_file && !config_.pending()) {
    if (!state_.plan.configuration.empty()) state_.base = config_.digest_of_keys(config_.text);
    return enter(Phase::soaking);
  }
  if (in_file) PH_TRY(config_.revert());
  return enter(Phase::loading, state_.detail.empty() ? "the change was interrupted" : state_.detail);
}

Result<> FleetAgent::soak() {
  PH_ASSIGN(const auto alarms, line_.critical_alarms());
  for (const std::string& code : alarms)
    if (std::ranges::count(state_.alarms, code) == 0) return enter(Phase::alarmed, "new critical alarm " + code);
  if (!soak_end_) soak_end_ = io::steady_now() + milliseconds(state_.plan.soak_ms);
  return io::steady_now() < *soak_end_ ? Result<>() : enter(Phase::done, state_.detail);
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
  const FetchPiece fetch = [&](uint64_t offset) -> Result<std::string> {
    if (state_.phase == Phase::loading && io::steady_now() > permitted_at_ + config_.settings.fleet.poll)
      PH_TRY(permission(Phase::loading));
    PH_ASSIGN(std::string piece,
              line_.ask({link::Ask::Kind::update, peer::pack(fleet::PieceRequest{planned.digest, offset, damaged_})}));
    damaged_ = false;
    state_.detail.clear();
    return piece;
  };
  if (state_.phase == Phase::loading) {
    PH_TRY(permission(Phase::loading));
    PH_ASSIGN(const update::OpenMachine open, system_.open_machine());
    PH_ASSIGN(state_.staged, stage_update(open.machine, planned, fetch));
    return enter(Phase::waiting, in_window() ? "" : "the restart waits for fleet.window");
  }
  if (!in_window()) return {};
  PH_TRY(begin_change());
  {
    PH_ASSIGN(const update::OpenMachine open, system_.open_machine());
    PH_TRY(activate_update(open.machine, planned, fetch));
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
  if (!is(update::VersionState::good))
    return fail(update::install_errors::not_blessed, "the new version waits for its health gate");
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
