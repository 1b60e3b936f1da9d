#include "service/link/beaten_commands.h"

#include <utility>

namespace ph::relay {
namespace {

constexpr Duration kCollectAfter = 1s;

}  // namespace

BeatenCommands::BeatenCommands(port::RetainedState& state, link::RetainedPath path, port::Loop& loop,
                               std::function<void()> due)
    : state_(state),
      path_(path),
      loop_(loop),
      due_(std::move(due)),
      timer_(loop.make_timer()),
      watch_(state.watch([this] {
        if (!timer_->pending()) timer_->start(kCollectAfter, [this] { collect(); });
      })) {}

/// If the datacenter does not raise a value, it offers it again in the new channel, where it loses again. So each value
/// is reported once. Those that do not fit into the report come again in the same way.
void BeatenCommands::collect() {
  if (!waiting_.empty()) return;
  collected_ = loop_.now();
  for (const port::RetainedState::Beaten& one : state_.take_beaten(path_))
    if (waiting_.size() < link::kBeatenValuesPerFrame && reported_.size() < link::kBeatenValuesMax &&
        reported_.insert(one.value.stamp()).second)
      waiting_.push_back(one.value);
  if (!waiting_.empty()) due_();
}

std::vector<link::BeatenValue> BeatenCommands::take_report() {
  for (link::BeatenValue& value : waiting_)
    value.winner_age_ms += static_cast<uint64_t>((loop_.now() - collected_) / 1ms);
  return std::exchange(waiting_, {});
}

}  // namespace ph::relay
