#include "service/broker/sync_sharing.h"

#include <utility>

namespace ph::broker {

// Each side raises its own count before it reads the other one. So if a batch and a hurry begin in the same moment,
// at least one of them sees the other.

SyncSharing::Hurry SyncSharing::hurry() {
  if (state_->hurries++ == 0 && state_->sharing > 0)
    loop_.post([this, state = state_] {
      if (state->alive && state->sharing > 0) committer_.request_alone({}, [] {});
    });
  return {state_.get(), [state = state_](void*) { --state->hurries; }};
}

void SyncSharing::commit(port::WriteBatch entries, port::Task done, bool may_share) {
  ++state_->sharing;
  if (!may_share || state_->hurries > 0) {
    --state_->sharing;
    return committer_.request_alone(std::move(entries), std::move(done));
  }
  committer_.request_alone_shared(std::move(entries), [state = state_, then = std::move(done)]() mutable {
    --state->sharing;
    then();
  });
}

void WorkerHurry::begin() {
  if (timer_) timer_->cancel();
  if (hurry_) return;
  hurry_ = sharing_.hurry();
  next_ = loop_.now() + kSpacing;
}

void WorkerHurry::begin_spaced() {
  if (hurry_ || loop_.now() >= next_) return begin();
  if (!timer_) timer_ = loop_.make_timer();
  if (!timer_->pending()) timer_->start(next_ - loop_.now(), [this] { begin(); });
}

void WorkerHurry::end() {
  if (timer_) timer_->cancel();
  hurry_.reset();
}

}  // namespace ph::broker
