#include "node/spare_limits.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <optional>
#include <utility>

namespace ph::node {
namespace {

constexpr Duration kSpareCheck = 1s;
constexpr Duration kTightCheck = 200ms;
constexpr uint64_t kSteps = 8;  // checks while the logs grow by the budget
constexpr uint64_t kSegmentsPerDisk = 32;
constexpr uint64_t kSegmentMin = 256 * 1024;

uint64_t half_above(uint64_t amount, uint64_t kept) {
  return (amount - std::min(amount, kept)) / 2;
}

/// The part of a disk that spare copies may use.
struct SpareBudget {
  uint64_t bytes = 0;
  uint64_t inodes = 0;
  bool urgent = false;  // the disk is about to refuse events, so even the last copy of an event must go
};

/// `refused`: bytes for which the disk has just had no room. Returns nullopt if the free space is unknown.
std::optional<SpareBudget> budget_of(commit::DiskReserve& disk, uint64_t spare_bytes, uint64_t spare_files,
                                     uint64_t refused) {
  const auto space = disk.space_without_spare_copies();
  if (!space) return std::nullopt;
  const uint64_t reserve = disk.reserve_of(*space), inodes_kept = commit::DiskReserve::inodes_of(*space);
  const uint64_t inodes = space->inodes == 0 ? UINT64_MAX : half_above(space->inodes_available, 2 * inodes_kept);
  return SpareBudget{.bytes = inodes == 0 ? 0 : half_above(space->available, 2 * reserve + refused),
                     .inodes = inodes,
                     .urgent = space->available < spare_bytes + refused + reserve + reserve / 2 ||
                               (space->inodes > 0 && space->inodes_available < spare_files + inodes_kept * 3 / 2)};
}

agent::SpareFiles spare_files_of(const agent::Agent* agent) {
  return agent ? agent->spare_files() : agent::SpareFiles{};
}

/// A budget of 0 also allows no empty file.
bool exceeds(uint64_t bytes, uint64_t budget) {
  return budget == 0 || bytes > budget;
}

}  // namespace

SpareLimits::SpareLimits(Parts parts) : parts_(std::move(parts)), timer_(parts_.ports.loop.make_timer()) {
  if (parts_.agent && !parts_.settings.agent->dir.empty()) {
    for (const port::EventSource* source : parts_.agent->sources()) agent_targets_.push_back(source->target());
    const std::string& directory = parts_.settings.agent->dir;
    port::Files& files = parts_.ports.any_files();
    const auto sources = parts_.ports.on_share(directory) ? std::nullopt : files.stat(directory).value_or(std::nullopt);
    const auto data = parts_.ports.files.stat(parts_.reserve.directory()).value_or(std::nullopt);
    if (!sources || !data || sources->device != data->device)
      source_disk_ = std::make_unique<commit::DiskReserve>(parts_.ports.loop, files, directory,
                                                           parts_.settings.node.disk_reserve.value);
  }
  for (const RouteQueue& queue : parts_.queues.routes()) {
    if (!queue.log) continue;
    watches_.push_back(queue.log->watch([this, &queue, end = queue.log->end_byte()]() mutable {
      const uint64_t grown = queue.log->end_byte() - std::exchange(end, queue.log->end_byte());
      if (!any_ && parts_.queues.segment_limit == UINT64_MAX) return;
      may_grow_ -= std::min(may_grow_, grown);
      if (may_grow_ == 0) apply_soon();
      if (any_ && queue.bytes_max > 0) apply_size_max(queue);
    }));
  }
  parts_.queues.on_spare = [this] { apply_soon(); };
  parts_.reserve.free_spare_copies = [this](uint64_t refused) {
    refused_ = refused;
    if (any_) apply();
    refused_ = 0;
  };
  apply_soon();
}

SpareLimits::~SpareLimits() {
  parts_.queues.on_spare = [] {};
  parts_.reserve.free_spare_copies = nullptr;
  parts_.reserve.set_spare_copies(0, 0);
}

void SpareLimits::apply_soon() {
  if (!std::exchange(soon_, true)) timer_->start({}, [this] { apply(); });
}

void SpareLimits::add_logs(const spool::ParkingSource& source, Logs& to) {
  const auto add = [&](spool::LogRetention* retention) {
    if (!retention || !retention->has_spare()) return;
    auto known = std::ranges::find(to, retention, &Log::retention);
    if (known == to.end()) known = to.insert(known, Log{retention, {}});
    known->targets.push_back(source.target());
  };
  add(&source.queues().context().retention);
  for (const auto& parked : source.queues().all()) add(parked.retention.get());
}

bool SpareLimits::may_free(const std::vector<std::string>& targets) const {
  // Each one is asked, so that they all begin to resend.
  return std::ranges::count_if(targets, std::not_fn(std::cref(parts_.may_free))) == 0;
}

void SpareLimits::apply() {
  soon_ = false;
  timer_->cancel();
  for (const RouteQueue& queue : parts_.queues.routes())
    if (queue.log && queue.bytes_max > 0) apply_size_max(queue);
  Logs logs;
  for (const spool::ParkingSource* source : parts_.queues.sources()) add_logs(*source, logs);
  agent::Agent* const agent = parts_.agent && parts_.agent->spare_files().spare_files > 0 ? parts_.agent : nullptr;
  any_ = !logs.empty() || agent;
  // Segments stay small after the last copy is gone. A large one would take all later copies with it.
  if (!logs.empty() || parts_.queues.segment_limit != UINT64_MAX)
    if (const auto space = parts_.reserve.usable())
      parts_.queues.segment_limit = may_grow_ = std::max(space->available / kSegmentsPerDisk, kSegmentMin);
  if (!any_) return parts_.reserve.set_spare_copies(0, 0);
  uint64_t budget = apply_disk(parts_.reserve, std::move(logs), source_disk_ ? nullptr : agent);
  may_grow_ = std::max(budget / kSteps, kSegmentMin);
  if (source_disk_ && agent) budget = std::min(budget, apply_disk(*source_disk_, {}, agent));
  timer_->start(budget < limits::kSegmentBytes * kSteps ? kTightCheck : kSpareCheck, [this] { apply(); });
}

void SpareLimits::apply_size_max(const RouteQueue& queue) {
  Logs logs;
  for (const auto& source : queue.sources) add_logs(*source, logs);
  const auto exceeded = [&] {
    uint64_t bytes = queue.log->stats().bytes + queue.log->pending_bytes();
    for (const auto& source : queue.sources)
      for (const auto& parked : source->queues().all()) bytes += parked.log ? parked.log->stats().bytes : 0;
    return bytes > queue.bytes_max;
  };
  for (const Log& log : logs)
    while (log.retention->has_spare() && exceeded() && may_free(log.targets)) log.retention->free_spare();
}

/// Returns the bytes that spare copies may have on this disk.
uint64_t SpareLimits::apply_disk(commit::DiskReserve& disk, Logs logs, agent::Agent* agent) {
  uint64_t bytes = spare_files_of(agent).spare_bytes;
  for (const Log& log : logs) bytes += log.bytes();
  disk.set_spare_copies(bytes, spare_files_of(agent).spare_files);
  const auto budget = budget_of(disk, bytes, spare_files_of(agent).spare_files, refused_);
  if (!budget) return UINT64_MAX;

  const agent::SpareFiles files = spare_files_of(agent);
  const uint64_t files_max = agent ? std::min<uint64_t>(budget->inodes, agent->spare_files_max()) : 0;
  const bool frees_files = agent && files.spare_files > 0 &&
                           (exceeds(bytes, budget->bytes) || files.spare_files > files_max) &&
                           (may_free(agent_targets_) || budget->urgent);
  while (frees_files && agent->spare_files().spare_files > files_max) agent->free_spare();
  bytes -= files.spare_bytes - spare_files_of(agent).spare_bytes;
  if (exceeds(bytes, budget->bytes)) {
    std::erase_if(logs, [&](const Log& log) { return !may_free(log.targets) && !budget->urgent; });
    bytes = free_largest(logs, frees_files ? agent : nullptr, bytes, budget->bytes);
  }
  disk.set_spare_copies(bytes, spare_files_of(agent).spare_files);
  return budget->bytes;
}

/// Frees copies of these holders until `bytes` is within the budget, and returns the remaining bytes. The largest
/// holder goes first, so that a busy route does not displace the copies of a quiet one.
uint64_t SpareLimits::free_largest(const Logs& logs, agent::Agent* agent, uint64_t bytes, uint64_t budget) {
  std::multimap<uint64_t, const Log*> by_size;
  for (const Log& log : logs)
    if (log.retention->has_spare()) by_size.emplace(log.bytes(), &log);
  while (exceeds(bytes, budget)) {
    const agent::SpareFiles files = spare_files_of(agent);
    if (agent && files.spare_files > 0 && (by_size.empty() || files.spare_bytes >= by_size.rbegin()->first)) {
      agent->free_spare();
      bytes -= files.spare_bytes - agent->spare_files().spare_bytes;
      continue;
    }
    if (by_size.empty()) break;
    const auto [before, log] = *by_size.rbegin();
    by_size.erase(std::prev(by_size.end()));
    log->retention->free_spare();
    const uint64_t after = log->bytes();
    bytes -= before - after;
    if (log->retention->has_spare()) by_size.emplace(after, log);
  }
  return bytes;
}

}  // namespace ph::node
