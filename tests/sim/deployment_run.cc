#include "sim/deployment_run.h"

#include <algorithm>
#include <iterator>

namespace ph::sim {
namespace {

constexpr int kFaultSecondsMax = 120;
constexpr int kDeliverySecondsMax = 240;
constexpr int kReconnectSeconds = 45;  // the longest pause between two attempts of an upstream
constexpr int kWillsRestSeconds = 60;  // a receiver's pause between two requests for the sum grows with the faults
constexpr int kWillsSecondsMax = 300;  // until a silent link is down, and a minute more
constexpr size_t kComplaintsMax = 10;

}  // namespace

DeploymentRun::DeploymentRun(uint64_t seed, Deployment plan)
    : seed_(seed),
      first_plan_(plan),
      stage_(seed, std::move(plan), [this](size_t destination) { return consumers_[destination]->read(); }) {
  if (stage_.plan.wrong_clocks) operator_.offset_clocks();
  for (size_t host = 0; host < stage_.hosts.size(); ++host)
    for (const InputKind kind : stage_.plan.group_of(host).inputs)
      sources_.push_back(
          {host, kind, is_file(kind) ? make_writer(stage_, host, kind) : make_sender(stage_, host, kind)});
  for (const Destination& destination : stage_.plan.destinations)
    consumers_.push_back(make_consumer(stage_, destination));
  if (sites_) sites_->begin();
  if (stage_.plan.presence) presence_ = std::make_unique<Presence>(stage_);
  operator_.begin();
  stage_.world.run_for(1ms);  // an outage may precede the first start
}

const std::vector<std::string>& DeploymentRun::run() {
  if (stage_.plan.accident == Accident::resume) resume_victim();
  run_faults(kFaultSecondsMax);
  if (complaints_.empty() && !operator_.done()) complain("the operator does not finish");
  stage_.faults = false;
  stage_.note("the faults have ended");
  if (stage_.plan.accident == Accident::removal) give_up_removed_machine();
  await_delivery();
  check_sites();
  if (std::ranges::any_of(stage_.plan.groups, [](const Group& group) { return group.policy != QueuePolicy::block; }))
    for (int second = 0; second < kReconnectSeconds; ++second) pass_second();
  if (!complaints_.empty()) return complaints_;

  stage_.note("the last events");
  const size_t first = stage_.ledger.events().size();
  produce();
  await_delivery();
  check_sites();
  for (size_t n = first; n < stage_.ledger.events().size(); ++n)
    if (const LedgerEvent& event = stage_.ledger.events()[n]; !event.acknowledged)
      complain("refused without a fault: " + stage_.plan.hosts[event.host].name + " " + name_of(event.input));
  for (std::string& line : stage_.ledger.surplus()) complain(std::move(line));
  check_order();
  check_ids();
  check_presence();
  return complaints_;
}

void DeploymentRun::retire_machine() {
  operator_.retire_machine();
  for (int second = 0; second < kReconnectSeconds / 3; ++second) pass_second();
}

void DeploymentRun::send_more() {
  produce();
  await_delivery();
}

void DeploymentRun::check_order() {
  for (size_t d = 0; d < consumers_.size(); ++d)
    for (const std::string& arrived : consumers_[d]->read_each())
      if (auto complaint = order_.check(arrived, d)) complain(std::move(*complaint));
}

void DeploymentRun::check_ids() {
  if (!stage_.plan.envelopes) return;
  for (std::string& line : stage_.ledger.clashing_ids()) complain(std::move(line));
}

void DeploymentRun::run_faults(int until) {
  for (; fault_seconds_ < until && !operator_.done() && complaints_.empty(); ++fault_seconds_) {
    produce();
    pass_second();
    check_ids();  // an accident may take the files that have them
  }
}

void DeploymentRun::resume_victim() {
  DeploymentRun future(seed_, first_plan_);
  future.each_second = each_second;
  future.run_faults(first_plan_.resume_second);
  run_faults(first_plan_.resume_second);
  if (!complaints_.empty()) return;
  PH_ASSERT(future.stage_.world.trace() == stage_.world.trace(), "the same seed is the same run");
  // Without pass_second(), no producer rotates a file, so those of this run can continue on the disks of that one.
  const uint64_t least = first_plan_.old_snapshot ? 60 : 1;
  for (uint64_t seconds = least + stage_.world.random().below(3); seconds > 0; --seconds) {
    future.stage_.move_file_clocks();
    future.produce();
    future.stage_.world.run_for(1s);
  }
  operator_.resume(future.stage_);
  for (size_t i = 0; i < sources_.size(); ++i)
    if (sources_[i].host != first_plan_.victim) sources_[i].producer->continue_with(*future.sources_[i].producer);
}

/// Lets each producer make events within the next second.
void DeploymentRun::produce() {
  if (sites_) sites_->produce();
  if (presence_) presence_->produce();
  for (const Source& source : sources_) {
    if (stage_.faults && stage_.world.random().chance(0.3)) continue;
    stage_.world.after(stage_.world.between(1ms, 999ms), nullptr, [this, &source] {
      if (stage_.hosts[source.host].exists && !stage_.has_lived(source.host)) source.producer->produce();
    });
  }
}

void DeploymentRun::pass_second() {
  stage_.move_file_clocks();
  for (size_t host = 0; host < stage_.hosts.size(); ++host) {
    Node& node = *stage_.hosts[host].node;
    stage_.start(host);
    if (!node.last_failure.empty()) complain(node.name() + " refuses a start or reload: " + node.last_failure);
  }
  stage_.world.run_for(1s);
  if (stage_.world.spins()) complain("spins");
  for (const Source& source : sources_) source.producer->each_second();
  if (sites_) sites_->each_second();
  if (presence_) presence_->each_second();
  for (const auto& check : each_second) check(*this);
}

std::vector<std::string> DeploymentRun::outstanding() const {
  std::vector<std::string> out = stage_.ledger.losses();
  for (const StageHost& host : stage_.hosts)
    if (host.exists && host.running_since == kNever) out.push_back("does not run: " + host.node->name());
  for (const Source& source : sources_)
    if (stage_.hosts[source.host].exists && source.producer->waits())
      out.push_back("never acknowledged: " + stage_.plan.hosts[source.host].name + " " + name_of(source.kind));
  if (sites_) std::ranges::move(sites_->outstanding(), std::back_inserter(out));
  if (presence_) std::ranges::move(presence_->outstanding(), std::back_inserter(out));
  return out;
}

/// Spare copies are sent again when the address of their relay is removed, or after an hour without it.
void DeploymentRun::give_up_removed_machine() {
  for (int second = 0; second < 2 * kReconnectSeconds; ++second) {
    pass_second();
    if (second % 2 == 1 && outstanding().empty()) return;
  }
  if (sites_) return operator_.retire_machine();  // their messages would expire in an hour
  stage_.note("an hour passes");
  stage_.world.run_for(1h);
}

void DeploymentRun::await_none(const std::function<std::vector<std::string>()>& open, int seconds_max) {
  for (int second = 0; second < seconds_max; ++second) {
    if (!complaints_.empty()) return;
    pass_second();
    if (second % 2 == 1 && open().empty()) return;
  }
  for (std::string& line : open()) complain(std::move(line));
}

void DeploymentRun::await_delivery() {
  await_none([this] { return outstanding(); }, kDeliverySecondsMax);
}

void DeploymentRun::check_presence() {
  if (!presence_ || !complaints_.empty()) return;
  for (int second = 0; second < kWillsRestSeconds; ++second) pass_second();
  for (std::string& line : presence_->wrong_messages()) complain(std::move(line));
  if (!complaints_.empty()) return;
  presence_->cut_off();
  await_none([this] { return presence_->wrong_wills(); }, kWillsSecondsMax);
  if (!complaints_.empty()) return;
  pass_second();  // a wrong will may be the last one
  for (std::string& line : presence_->wrong_wills()) complain(std::move(line));
  presence_->reconnect();
  await_none([this] { return presence_->unannounced(); }, kDeliverySecondsMax);
  await_delivery();
}

/// Links may still compare their retained values when the last message has arrived, so those get time of their own.
void DeploymentRun::check_sites() {
  if (!sites_) return;
  std::vector<std::string> wrong;
  for (int second = 0; second < kDeliverySecondsMax; second += 2) {
    sites_->read_retained();
    pass_second();
    pass_second();
    wrong = sites_->wrong_values();
    if (wrong.empty() || !complaints_.empty()) break;
  }
  for (std::string& line : sites_->wrong_messages()) complain(std::move(line));
  for (std::string& line : wrong) complain(std::move(line));
}

void DeploymentRun::complain(std::string what) {
  if (complaints_.size() < kComplaintsMax) complaints_.push_back(std::move(what));
}

std::string DeploymentRun::describe() const {
  std::string out = "--- deployment\n" + stage_.plan.to_string() + "--- actions\n" + stage_.history + "--- nodes\n";
  for (const StageHost& host : stage_.hosts) out += host.node->describe();
  return out;
}

}  // namespace ph::sim
