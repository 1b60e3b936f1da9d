#include "service/upgrade/level_coordinator.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::upgrade {
namespace {

// An empty request returns a MemberState. Any other one names the level to finalize, and returns the reason of a
// failure, or nothing.
constexpr const char* kService = "upgrade.level";
constexpr const char* kFixedKey = stored::prefix("level_fixed");
constexpr Duration kStateTimeout = 1500ms;  // below that of a request which another node has forwarded
constexpr Duration kFinalizeTimeout = 20s;
constexpr Duration kWatchInterval = 1s;

MemberState state_of(const std::string& node, const Result<std::string>& answer) {
  auto state = answer ? peer::unpack<MemberState>(*answer) : std::nullopt;
  if (!state) return {.node = node, .obstacle = "it does not answer; start it, or remove it from the cluster"};
  if (state->program_level != level_name(kCurrentLevel))
    state->obstacle = "it runs another release; update all members to the same one";
  return std::move(*state);
}

void add_reason(std::string& to, const std::string& node, const std::string& reason) {
  if (!reason.empty()) to += fmt::format("{}node {}: {}", to.empty() ? "" : ". Also ", node, reason);
}

}  // namespace

LevelCoordinator::LevelCoordinator(Parts parts)
    : parts_(std::move(parts)), level_(parts_.level), timer_(parts_.loop.make_timer()) {}

LevelCoordinator::~LevelCoordinator() {
  if (parts_.peers) parts_.peers->serve(kService, nullptr);
}

Result<> LevelCoordinator::start() {
  PH_ASSIGN(const auto fixed, parts_.store.get(kFixedKey));
  provisional_ = !fixed && level_ == kCurrentLevel;
  if (!parts_.peers) return {};
  parts_.peers->serve(kService, [this](const std::string&, ByteView request, port::Peers::Respond respond) {
    serve(std::string(request), std::move(respond));
  });
  watch_cluster();
  return {};
}

MemberState LevelCoordinator::own_state() const {
  return {parts_.node, std::string(level_name(level_)), std::string(level_name(kCurrentLevel)),
          level_ == kCurrentLevel ? std::string() : parts_.obstacle(), parts_.preview()};
}

void LevelCoordinator::serve(const std::string& request, port::Peers::Respond respond) {
  const MemberState own = own_state();
  if (request.empty()) return respond(peer::pack(own));
  // The node may have restarted since the first round.
  if (request != own.program_level) return respond("it runs another release");
  if (!own.obstacle.empty()) return respond(own.obstacle);
  if (writing_) return respond("its level is being changed");
  fix_level(kCurrentLevel, [answer = std::move(respond)](const Result<>& outcome) mutable {
    answer(outcome ? std::string() : outcome.error().to_string());
  });
}

void LevelCoordinator::ask_all(const std::string& request, Duration timeout,
                               std::function<void(std::vector<Answer>)> done) {
  const auto others = parts_.peers ? parts_.peers->nodes() : std::vector<port::Peers::Node>();
  const auto add = [answers = std::make_shared<std::vector<Answer>>(), expected = others.size() + 1,
                    finish = std::move(done)](const std::string& node, Result<std::string> body) {
    answers->push_back({node, std::move(body)});
    if (answers->size() < expected) return;
    std::ranges::sort(*answers, {}, &Answer::node);
    finish(std::move(*answers));
  };
  for (const port::Peers::Node& other : others)
    parts_.peers->call(other.name, kService, request, timeout, guarded(token_, std::bind_front(add, other.name)));
  serve(request, std::bind_front(add, parts_.node));
}

void LevelCoordinator::collect(std::function<void(States)> done) {
  ask_all({}, kStateTimeout, [finish = std::move(done)](const std::vector<Answer>& answers) {
    States states;
    for (const Answer& answer : answers) states.push_back(state_of(answer.node, answer.body));
    finish(std::move(states));
  });
}

void LevelCoordinator::finalize(std::function<void(Result<States>)> done) {
  collect([this, finish = std::move(done)](const States& members) {
    std::string obstacles;
    for (const MemberState& member : members) add_reason(obstacles, member.node, member.obstacle);
    if (!obstacles.empty()) return finish(fail(errors::refused, "nothing was finalized, because of " + obstacles));
    const std::string level(level_name(kCurrentLevel));
    ask_all(level, kFinalizeTimeout, [finish, level, members](const std::vector<Answer>& answers) {
      std::string failures;
      States states;
      for (const auto& [node, body] : answers) {
        add_reason(failures, node, body ? *body : body.error().to_string());
        const auto before = std::ranges::find(members, node, &MemberState::node);
        states.push_back({node, level, level, {}, before == members.end() ? Preview{} : before->preview});
      }
      if (failures.empty()) return finish(std::move(states));
      finish(fail(errors::incomplete, "finalizing is incomplete, so repeat it. It has failed on " + failures));
    });
  });
}

/// The formats in use are never above the level on disk. So a lower level applies before it is stored, and a higher one
/// afterwards.
void LevelCoordinator::fix_level(DataLevel level, std::move_only_function<void(const Result<>&)> done) {
  PH_ASSERT(!writing_, "one change of the level at a time");
  PH_ASSERT(level >= level_ || provisional_, "only a provisional level is lowered");
  writing_ = true;
  const bool lowers = level < level_;
  if (lowers) parts_.use_level(level);
  const auto outcome = std::make_shared<Result<>>();
  // After a crash between the two writes, a finalized level must be fixed, and one that is too high must not be.
  auto write = [&store = parts_.store, write_level = parts_.write_level, level, lowers]() -> Result<> {
    if (lowers) PH_TRY(write_level(level));
    port::WriteBatch batch;
    batch.put(kFixedKey, {});
    PH_TRY(store.write(batch, true));
    return lowers ? Result<>() : write_level(level);
  };
  parts_.disk.run([outcome, job = std::move(write)] { *outcome = job(); },
                  guarded(token_, [this, level, outcome, finish = std::move(done)]() mutable {
                    writing_ = false;
                    if (*outcome) {
                      if (level != level_)
                        log_info("data_level_changed", {{"from", level_name(level_)}, {"to", level_name(level)}});
                      provisional_ = false;
                      level_ = level;
                      parts_.use_level(level);
                    }
                    finish(*outcome);
                  }));
}

void LevelCoordinator::watch_cluster() {
  if (!provisional_) return;
  timer_->start(kWatchInterval, [this] {
    collect([this](const States& members) {
      adopt_level(members);
      watch_cluster();
    });
  });
}

void LevelCoordinator::adopt_level(const States& members) {
  if (!provisional_ || writing_ || members.size() < 2) return;
  DataLevel lowest = level_;
  // A member of the previous release may still have a lower level than this program can write.
  for (const MemberState& member : members)
    if (!member.level.empty() && is_older(member.level, level_name(kCurrentLevel))) lowest = kPreviousLevel;
  const bool all_seen = std::ranges::none_of(members, [](const MemberState& member) { return member.level.empty(); });
  if (lowest == level_ && !all_seen) return;
  fix_level(lowest, [this](const Result<>& outcome) {
    if (outcome) return;
    log_warn("data_level_not_adopted", {{"error", outcome.error().to_string()}});
    if (outcome.error().code == errors::refused) fix_level(level_, [](const Result<>&) {});  // watch_cluster() retries
  });
}

}  // namespace ph::upgrade
