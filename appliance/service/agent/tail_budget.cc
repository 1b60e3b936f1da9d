#include "service/agent/tail_budget.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "core/agent/tree_rule.h"
#include "service/agent/agent_source.h"
#include "service/agent/disposal.h"
#include "service/agent/source_options.h"
#include "service/agent/tail_copier.h"
#include "service/agent/tail_copy_files.h"
#include "service/agent/unpacked_file.h"

namespace ph::agent {
namespace {

constexpr Duration kHeldCheck = 200ms;
constexpr Duration kCheckPerHeldFile = 200us;
constexpr Duration kCopiesCheck = 500ms;
constexpr Duration kMovingFor = 2s;
constexpr Duration kFreedWithin = 1s;

bool tails_pods(const Tree& tree) {
  return tree.format == LogFormat::cri || tree.dir.ends_with("/pods") || path_below("/var/log/pods", tree.dir) ||
         path_below("/var/log/containers", tree.dir);
}

std::optional<uint64_t> device_of(port::Files& files, const std::string& directory) {
  const auto opened = files.open_directory(directory);
  const auto stat = opened ? (*opened)->stat() : std::unexpected(opened.error());
  return stat ? std::optional(stat->device) : std::nullopt;
}

/// Returns the first position that only the file itself has for a target.
uint64_t first_uncopied(const Generation& g) {
  const uint64_t needed = std::min(first_needed(g), g.size);
  const TailCopy& copy = g.tail.copied;
  return copy.exists() && copy.parts.front().first <= needed ? std::clamp(copy.end(), needed, g.size) : needed;
}

}  // namespace

TailBudget::TailBudget(const Parts& parts, port::Files& files)
    : parts_(parts),
      files_(files),
      kubernetes_(std::ranges::any_of(parts.options.directories, tails_pods)),
      timer_(parts.loop.make_timer()) {}

void TailBudget::start() {
  if (parts_.copy_files.bytes() > 0) {
    copies_device_ = device_of(files_, parts_.options.tail.directory);
    parts_.table.each([this](const Generation& g) {
      if (is_tailed(parts_.options, g)) log_devices_.insert(g.identity.device);
    });
  }
  check();
}

void TailBudget::hold(Generation& g) {
  PH_ASSERT(g.open.file != nullptr, "only an open file takes space");
  const auto [entry, added] = held_.try_emplace(g.id, Held{.position = first_uncopied(g)});
  if (!added) return;
  entry->second.moved_at = parts_.loop.now();
  measure(g, entry->second);
  check_within(held_.size() * kCheckPerHeldFile);
}

uint64_t TailBudget::held_bytes() const {
  uint64_t bytes = 0;
  for (const auto& [device, sum] : sums_) bytes += sum.bytes;
  return bytes;
}

bool TailBudget::moves(const Held& held) const {
  return parts_.loop.now() - held.moved_at < kMovingFor;
}

/// Adds a file to the sum of its disk. If its writer still has it open, to close it would free nothing.
void TailBudget::measure(Generation& g, Held& held) {
  port::File& file = g.in_archive() ? static_cast<UnpackedFile&>(*g.open.file).packed() : *g.open.file;
  const auto stat = file.stat();
  bool counts = stat && stat->links == 0;
  if (counts && held.bytes == 0) {
    counts = file.take_lease() != port::Lease::held;
    file.release_lease();
  }
  held.bytes = counts ? stat->allocated : 0;
  if (!counts) return;
  held.device = stat->device;
  if (const uint64_t position = first_uncopied(g); std::exchange(held.position, position) < position)
    held.moved_at = parts_.loop.now();
  HeldSum& sum = sums_[held.device];
  if (sum.directory.empty()) sum.directory = source_path(parts_.options, g.directory, "");
  sum.bytes += held.bytes;
  if (moves(held)) sum.moving += held.bytes;
}

void TailBudget::measure_all() {
  sums_.clear();
  for (auto entry = held_.begin(); entry != held_.end();) {
    Generation* const g = parts_.table.find(entry->first);
    const bool open = g && g->open.file;
    if (open) measure(*g, entry->second);
    entry = open && (g->open.pinned || entry->second.bytes > 0) ? std::next(entry) : held_.erase(entry);
  }
}

void TailBudget::check_within(Duration delay) {
  const Instant due = parts_.loop.now() + delay;
  if (!parts_.run.running || (timer_->pending() && due_ <= due)) return;
  due_ = due;
  timer_->start(delay, [this] { check(); });
}

/// A file that is still being closed counts neither as kept nor as free, so the budget seems smaller than it is. Lines
/// are therefore given up only behind the jobs of the Disposal, and after a second measurement.
void TailBudget::check() {
  if (!parts_.run.running) return;
  measure_all();
  if (!making_room_ && !exceeded_disks().empty()) {
    making_room_ = true;
    parts_.disposal.add([] {},
                        [this] {
                          making_room_ = false;
                          if (!parts_.run.running) return;
                          measure_all();
                          for (const uint64_t device : exceeded_disks()) make_room(device);
                        });
  }
  if (!held_.empty())
    check_within(std::max<Duration>(kHeldCheck, 5 * held_.size() * kCheckPerHeldFile));
  else if (parts_.copy_files.bytes() > 0)
    check_within(kCopiesCheck);
}

uint64_t TailBudget::kept_on(uint64_t device) const {
  const auto sum = sums_.find(device);
  return (sum == sums_.end() ? 0 : sum->second.bytes) + (device == copies_device_ ? parts_.copy_files.bytes() : 0);
}

/// By default, the kubelet evicts pods when less than 15 % of a disk is free, so the budget leaves 20 % there. A disk
/// that is fuller anyway still gives a small share, or else a short outage would lose lines.
std::optional<TailBudget::Limits> TailBudget::limits_of(uint64_t device) const {
  std::string directory = parts_.options.tail.directory;
  if (device != copies_device_) {  // the directory of a deleted log may be gone, too
    for (directory = sums_.at(device).directory; !directory.empty() && device_of(files_, directory) != device;)
      directory.resize(directory.rfind('/'));
    if (directory.empty()) directory = "/";
    if (device_of(files_, directory) != device) return std::nullopt;
  }
  const auto space = files_.space(directory);
  if (!space || space->total == 0) return std::nullopt;
  const uint64_t kept = kept_on(device);
  uint64_t room = std::min(space->available, UINT64_MAX - kept) + kept;
  // A file system takes a while to free a large file. Meanwhile its space must not seem taken, or more lines would go.
  if (const auto freed = freed_.find(device);
      freed != freed_.end() && parts_.loop.now() - freed->second.at < kFreedWithin)
    room += std::min(freed->second.bytes, freed->second.room - std::min(freed->second.room, room));
  Limits limits{room / 2, room / 4 * 3, room};
  if (!kubernetes_) return limits;
  limits.budget = std::clamp(room - std::min(room, space->total / 5), room / 32, limits.budget);
  limits.peak = std::clamp(room - std::min(room, space->total / 6), room / 16, limits.peak);
  return limits;
}

bool TailBudget::exceeds(uint64_t device, const Limits& limits) const {
  const auto sum = sums_.find(device);
  const uint64_t kept = kept_on(device);
  return kept > limits.peak || kept - (sum == sums_.end() ? 0 : sum->second.moving) > limits.budget;
}

/// Copies on a disk without logs harm no application, so they only stop growing.
std::vector<uint64_t> TailBudget::exceeded_disks() const {
  std::set<uint64_t> devices;
  for (const auto& [device, sum] : sums_) devices.insert(device);
  if (copies_device_ && log_devices_.contains(*copies_device_)) devices.insert(*copies_device_);
  std::vector<uint64_t> out;
  for (const uint64_t device : devices)
    if (const auto limits = limits_of(device); limits && exceeds(device, *limits)) out.push_back(device);
  return out;
}

/// A copy never costs another line. A deleted file on the same disk is copied only if all of it fits, because only
/// then it can be closed. Other copies stop an eighth before the end, or each write of a log would displace one.
Result<> TailBudget::admit(const Generation& g, uint64_t growth) {
  if (!copies_device_) copies_device_ = device_of(files_, parts_.options.tail.directory);
  log_devices_.insert(g.identity.device);
  check_within(kCopiesCheck);
  const auto limits = copies_device_ ? limits_of(*copies_device_) : std::nullopt;
  if (!limits) return parts_.options.tail.admit(growth);
  const auto held = held_.find(g.id);
  const uint64_t own = held != held_.end() && held->second.device == copies_device_ ? held->second.bytes : 0;
  if (own > 0) growth = std::max(growth, g.size - first_uncopied(g));
  const uint64_t kept = kept_on(*copies_device_);
  const uint64_t margin = own == 0 && log_devices_.contains(*copies_device_) ? limits->budget / 8 : 0;
  if (kept - own + growth > limits->budget - margin || kept + growth > limits->peak)
    return fail(port::file_errors::no_space,
                fmt::format("copies and deleted logs have {} MiB, and their budget on this disk is {} MiB", kept >> 20,
                            limits->budget >> 20));
  return parts_.options.tail.admit(growth);
}

/// Frees first what costs no line: deleted files whose rest fits into a copy, and copies of files that can be read.
void TailBudget::make_room(uint64_t device) {
  const std::optional<Limits> limits = limits_of(device);
  if (!limits) return;
  const auto held_here = [&](const Generation& g) {
    const auto held = held_.find(g.id);
    return held != held_.end() && held->second.device == device && held->second.bytes > 0 ? &held->second : nullptr;
  };
  const auto copied_here = [&](const Generation& g) { return device == copies_device_ && g.tail.copied.exists(); };
  const auto over = [&] { return exceeds(device, *limits); };
  std::vector<Generation*> oldest_first;
  parts_.table.each([&](Generation& g) {
    if (held_here(g) || copied_here(g)) oldest_first.push_back(&g);
  });
  std::ranges::sort(oldest_first, {}, [](const Generation* g) { return std::pair(g->seen.modified_ns, g->order); });
  const uint64_t before = kept_on(device);

  for (Generation* const g : oldest_first)
    if (held_here(*g) && over()) close_if_copied(*g);
  for (Generation* const g : oldest_first) {
    const bool is_copying = held_here(*g) && moves(*held_here(*g));
    if (copied_here(*g) && !is_copying && over() && g->readable() && g->seen.verified && !g->seen.unreadable &&
        parts_.reader.unchanged(*g).value_or(false))
      parts_.copy_files.clear(*g);
  }
  for (Generation* const g : oldest_first) {
    if (const Held* const held = held_here(*g); held && over()) {
      if (moves(*held) && kept_on(device) <= limits->peak) continue;
      log_warn("deleted_log_given_up",
               {{"path", source_path(parts_.options, *g)}, {"bytes", g->size - first_uncopied(*g)}});
      close_held(*g);
    }
    while (copied_here(*g) && over()) give_up_first_part(*g);
  }
  freed_[device] = {before - std::min(before, kept_on(device)), limits->room, parts_.loop.now()};
  parts_.tail_stats.tail_freed_bytes += freed_[device].bytes;
}

void TailBudget::close_if_copied(Generation& g) {
  if (const auto stat = g.open.file->stat()) parts_.table.grown(g, stat->size);
  if (g.size - first_uncopied(g) > limits::kBlockBytesMax) return;
  g.final_size = g.size;
  parts_.table.wake(g);
  parts_.copier.copy_now(g);
  if (first_uncopied(g) == g.size) close_held(g);
}

void TailBudget::close_held(Generation& g) {
  const Held held = held_.extract(g.id).mapped();
  HeldSum& sum = sums_.at(held.device);
  PH_ASSERT(sum.bytes >= held.bytes, "each held file is in the sum of its disk");
  sum.bytes -= held.bytes;
  if (moves(held)) sum.moving -= std::min(sum.moving, held.bytes);
  sum.moving = std::min(sum.moving, sum.bytes);
  parts_.table.end(g);
}

/// While later parts remain, a target finds a gap in the place of this one, and counts it then.
void TailBudget::give_up_first_part(Generation& g) {
  const TailCopy::Part part = g.tail.copied.parts.front();
  log_warn("tail_copy_given_up", {{"path", source_path(parts_.options, g)}, {"bytes", part.last - part.first}});
  parts_.copy_files.remove_first(g);
  if (!g.tail.copied.exists() && !g.readable()) parts_.table.end_without_copy(g, part.last);
}

}  // namespace ph::agent
