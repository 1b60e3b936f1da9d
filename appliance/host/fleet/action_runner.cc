#include "host/fleet/action_runner.h"

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <thread>

#include "base/log.h"
#include "host/fleet/action_effects.h"
#include "host/helper/durable_file.h"
#include "host/revisions/revert_timer.h"
#include "io/clock.h"
#include "io/tls/crypto.h"
#include "service/fleet/rollout_api.h"

namespace ph::host {
namespace {

using fleet::ActionReport;
using fleet::ActionState;

constexpr size_t kSerialsFileMax = 4096;
constexpr Duration kActionRetryFor = 30s;

/// Retries, because the link needs a moment after a restart, and the next poll can be many minutes away.
Result<std::string> ask_about_action(const RequestLine& line, const ActionReport& report) {
  const Instant deadline = io::steady_now() + kActionRetryFor;
  for (Duration pause = 250ms;; pause *= 2) {
    auto answer = line.ask({link::Ask::Kind::action, peer::pack(report)});
    if (answer || io::steady_now() + pause > deadline) return answer;
    std::this_thread::sleep_for(pause);
  }
}

Result<> send_result(const RequestLine& line, const ActionReport& whole) {
  for (size_t offset = 0;; offset += fleet::kActionPiece) {
    const bool last = offset + fleet::kActionPiece >= whole.text.size();
    PH_TRY(ask_about_action(line, {whole.serial, last ? whole.state : ActionState::running, offset,
                                   whole.text.substr(offset, fleet::kActionPiece)}));
    if (last) return {};
  }
}

Result<fleet::UsedSerials> read_serials(const std::string& path) {
  PH_ASSIGN(const auto bytes, read_if_present(path, kSerialsFileMax));
  if (!bytes) return fleet::UsedSerials{};
  Reader in(*bytes);
  const ByteView packed = in.take(bytes->size() - sizeof(uint32_t));
  auto used = in.fixed<uint32_t>() == crc32c(packed) ? peer::unpack<fleet::UsedSerials>(packed) : std::nullopt;
  if (!used) return fail(fleet::kBadAction, path + " is damaged; without it, an action can run again until it expires");
  return std::move(*used);
}

Result<> store_serial(const std::string& config, const fleet::Action& action, const fleet::TimeEvidence& time) {
  const std::string path = revisions_of(config) + "/actions";
  PH_ASSIGN(fleet::UsedSerials used, read_serials(path));
  PH_TRY(fleet::use_serial(action, time, used));
  std::string bytes = peer::pack(used);
  put_fixed(bytes, crc32c(bytes));
  if (::mkdir(revisions_of(config).c_str(), 0700) == 0)
    PH_TRY(sync_directory(std::filesystem::path(config).parent_path()));
  return replace_file(path, bytes, {0600, ::geteuid(), ::getegid()});
}

/// Returns the action if it may run now. Its serial is then on disk, unless it is a diagnostic.
Result<fleet::Action> admit_offer(const fleet::ActionOffer& offer, const PlannedConfig& config,
                                  ActionRunner::PlanFacts plan) {
  const io::MbedCrypto crypto;
  const settings::Settings& local = config.settings;
  PH_ASSIGN(fleet::Action action, fleet::accept_action(offer.action, fleet::plan_verifier(crypto, local.fleet.keys),
                                                       local.node.name, local.fleet.allow));
  if (is_diagnostic(action.kind)) return action;
  const auto own = static_cast<uint64_t>(to_unix_ms(io::synchronized_now().value_or(WallTime())));
  PH_TRY(store_serial(config.file, action, {.manager = offer.now, .synchronized = own, .plan = plan.serial}));
  if (action.kind == fleet::ActionKind::restart && plan.on_trial)
    return fail(fleet::kBadAction, "a plan is in its soak time; restart the node afterwards");
  return action;
}

ActionReport run_offer(const fleet::ActionOffer& offer, const PlannedConfig& config, ActionRunner::PlanFacts plan) {
  const auto action = admit_offer(offer, config, plan);
  if (!action) {
    const Error& error = action.error();
    log_warn("action_refused", {{"serial", offer.serial}, {"reason", error.detail}});
    const ActionState state = error.code == fleet::kActionExpired    ? ActionState::expired
                              : error.code == fleet::kActionRepeated ? ActionState::lost
                                                                     : ActionState::refused;
    return {offer.serial, state, 0, error.detail};
  }
  log_info("action_begun", {{"serial", action->serial}, {"action", name_of(action->kind)}});
  const auto text = perform_action(action->kind, config);
  const ActionState state = text ? ActionState::done : ActionState::failed;
  log_info("action_ended", {{"serial", action->serial}, {"action", name_of(action->kind)}, {"state", name_of(state)}});
  return {offer.serial, state, 0, fleet::bounded_result(action->kind, text ? *text : text.error().detail)};
}

}  // namespace

void ActionRunner::serve(const PlannedConfig& config, const RequestLine& line, PlanFacts plan) {
  for (size_t served = 0; served < kActionsOfPoll; ++served) {
    const Result<bool> more = serve_next(config, line, plan);
    if (!more) log_info("action_delayed", {{"reason", more.error().detail}});
    if (!more.value_or(false)) return;
  }
}

Result<bool> ActionRunner::serve_next(const PlannedConfig& config, const RequestLine& line, PlanFacts plan) {
  const Instant asked = io::steady_now();
  PH_ASSIGN(const std::string answer, ask_about_action(line, {}));
  auto offer = peer::unpack<fleet::ActionOffer>(answer);
  if (!offer) return fail(kNoManager, "the answer is damaged");
  if (offer->serial == 0) return false;
  offer->now += static_cast<uint64_t>((io::steady_now() - asked) / 1ms);
  if (!unsent_ || unsent_->serial != offer->serial) unsent_ = run_offer(*offer, config, plan);
  PH_TRY(send_result(line, *unsent_));
  unsent_.reset();
  return true;
}

}  // namespace ph::host
