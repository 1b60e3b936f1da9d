#include "core/link/receiver_memory.h"

#include <algorithm>
#include <utility>

#include "base/result.h"

namespace ph::link {

void ReceiverMemory::close(Account& account) {
  PH_ASSERT(accounts_ > 0, "an account is opened before it is closed");
  --accounts_;
  if (account.busy_) --busy_;
  if (account.waiting()) std::erase(waiting_, &account);
  set_turn(account, Account::Turn::none, {});
  finished(account);
  account = {};
}

bool ReceiverMemory::admit(Account& account, uint64_t size, Instant now) {
  PH_ASSERT(!account.waiting() && !account.admitted() && size > 0, "one frame of a connection at a time");
  account.arrival_ = now - std::exchange(account.frame_at_, std::nullopt).value_or(now);
  if (fits(size) && waiting_.empty()) {
    reserve(account, size);
    return true;
  }
  ++waits_;
  account.waits_for_ = size;
  waiting_.push_back(&account);
  return false;
}

ReceiverMemory::Account* ReceiverMemory::let_in() {
  if (waiting_.empty() || !fits(waiting_.front()->waits_for_)) return nullptr;
  Account* const next = waiting_.front();
  waiting_.pop_front();
  reserve(*next, std::exchange(next->waits_for_, 0));
  return next;
}

void ReceiverMemory::reserve(Account& account, uint64_t size) {
  account.reserved_ = size;
  in_memory_ += size;
  peak_ = std::max(peak_, in_memory_);
}

bool ReceiverMemory::received(Account& account, uint64_t bytes, Instant now) {
  const bool begun_with_credit = account.received_ < account.granted_;
  in_memory_ += bytes;
  finished(account);
  peak_ = std::max(peak_, in_memory_);
  account.fast_ = account.arrival_ <= std::chrono::microseconds(bytes * 1'000'000 / kFastRate);
  account.received_ += bytes;
  account.used_ += bytes;
  if (account.received_ > account.granted_) ++over_credit_;
  // A connection that used most of its credit probably has more to send, even if it does not support NEED.
  if (account.received_ + share(account) / 4 >= account.granted_) mark_busy(account, now);
  return begun_with_credit;
}

void ReceiverMemory::finished(Account& account) {
  in_memory_ -= std::exchange(account.reserved_, 0);
}

void ReceiverMemory::consumed(uint64_t bytes) {
  PH_ASSERT(bytes <= in_memory_, "consumed what never came");
  in_memory_ -= bytes;
  drained_ = true;
}

void ReceiverMemory::needs(Account& account, Instant now) {
  account.starved_ = true;
  mark_busy(account, now);
}

void ReceiverMemory::mark_busy(Account& account, Instant now) {
  account.busy_at_ = now;
  if (!std::exchange(account.busy_, true)) ++busy_;
}

uint64_t ReceiverMemory::share(const Account& account) const {
  if (!account.busy_) return std::clamp(budget_ / 4 / std::max<size_t>(1, accounts_), kShareMin, kRestMax);
  return std::clamp(budget_ / 4 * 3 / std::max<size_t>(1, busy_), kShareMin, kShareMax);
}

/// A thousand senders have a backlog, and each gets 36 KiB. A frame of that size costs both ends nearly as much as one
/// of 256 KiB. So these senders give their shares to a pool, from which a seventh of them has 256 KiB at a time. A
/// sender on a slow link keeps its share, because it would hold the pool without using it.
bool ReceiverMemory::takes_turns(const Account& account) const {
  constexpr uint64_t kTurnsMin = 16;  // in the budget, so that the next group is read while one is written
  return account.busy_ && account.starved_ && account.fast_ && share(account) <= kTurnBytes / 2 &&
         budget_ >= kTurnsMin * kTurnBytes;
}

void ReceiverMemory::set_turn(Account& account, Account::Turn turn, Instant now) {
  using enum Account::Turn;
  if (account.turn_ == awaited) awaiting_turn_.erase(std::ranges::find(awaiting_turn_, &account));
  if (account.turn_ == due || account.turn_ == running) --turns_;
  if (turn == awaited) awaiting_turn_.push_back(&account);
  if (turn == due || turn == running) ++turns_;
  account.turn_ = turn;
  account.turn_at_ = now;
}

ReceiverMemory::Account* ReceiverMemory::next_turn(Instant now) {
  if (awaiting_turn_.empty() || !waiting_.empty()) return nullptr;
  Account* const next = awaiting_turn_.front();
  const uint64_t pool = (turns_ + awaiting_turn_.size()) * share(*next);
  if (turns_ * kTurnBytes >= pool) return nullptr;
  set_turn(*next, Account::Turn::due, now);
  return next;
}

std::optional<uint64_t> ReceiverMemory::grant(Account& account, uint64_t consumed, Instant now) {
  using enum Account::Turn;
  const bool idle = consumed >= account.received_;
  if (account.turn_ == running && idle && account.received_ > account.turn_from_) set_turn(account, none, now);
  if (account.turn_ == none && takes_turns(account)) {
    if (idle) set_turn(account, awaited, now);
    return std::nullopt;
  }
  if (account.turn_ == awaited || account.turn_ == running) return std::nullopt;
  const uint64_t all = account.turn_ == due ? std::max(kTurnBytes, share(account)) : share(account);
  if (account.turn_ == due) {
    set_turn(account, running, now);
    account.turn_from_ = account.received_;
  }
  // Grants credit in small steps: on a link with a long delay, processed bytes without new credit reduce the window.
  if (consumed + all < account.granted_ + all / 16) return std::nullopt;
  account.granted_ = consumed + all;
  account.starved_ = false;
  return account.granted_;
}

bool ReceiverMemory::look(Account& account, Instant now) {
  // On a slow disk, the wait for a turn would delay new events for many seconds. The sender then gets its share.
  if (account.turn_ != Account::Turn::none && now - account.turn_at_ >= kTurnMax) {
    set_turn(account, Account::Turn::none, now);
    account.fast_ = false;
    return true;
  }
  if (account.turn_ != Account::Turn::none) return false;
  if (!account.busy_ || now - account.busy_at_ < kBusyFor) return false;
  // A connection with a large share may be busy without ever lacking credit.
  if (account.used_ >= share(account) / 2) {
    account.busy_at_ = now;
    account.used_ = 0;
    return false;
  }
  account.used_ = 0;
  account.busy_ = false;
  --busy_;
  return true;
}

}  // namespace ph::link
