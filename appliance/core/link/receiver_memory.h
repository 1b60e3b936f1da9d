// ReceiverMemory: distributes the memory for received events over the connections of a receiver. Pure; the link server
// drives it (service/link/link_server.h) and sends the granted credit. docs/credit.md has the reasons.
//
// One budget for all connections limits two amounts:
// - credit: bytes that a sender may send before earlier ones are processed. Busy senders, which need more as shown by
//   NEED or by the use of their credit, share three quarters of the budget. All other connections share the last
//   quarter and have a small credit to start with. If the shares are too small for large frames, senders with a backlog
//   pool them, and use the pool in turns.
// - admission: a complete frame takes its size until it is committed, dropped or refused. If there is no room, the
//   connection is not read until its turn. This limit holds whatever credit was granted and however a peer uses it.
//   Frames that are still arriving have a room of their own (core/intake/frame_room.h), so this wait is only for the
//   disk.
//
// Nothing blocks forever: events in memory wait only for a group commit, never for a route or another peer. If the
// route of a stream is full, the stream is held, and its frames are dropped. A frame that is larger than the budget is
// admitted alone.
//
// All sizes are bytes of EVENTS frames, after their decompression.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>

#include "base/time.h"

namespace ph::link {

class ReceiverMemory {
 public:
  static constexpr uint64_t kShareMax = 16 * 1024 * 1024;  // needed for 125 ms and 1 Gbit/s
  static constexpr uint64_t kShareMin = 16 * 1024;  // first batch of a sender; with less, frames would be too small
  static constexpr uint64_t kRestMax = 64 * 1024;   // for connections that are not busy
  static constexpr Duration kBusyFor = std::chrono::seconds(2);
  static constexpr uint64_t kTurnBytes = 256 * 1024;             // the largest batch of a sender
  static constexpr Duration kTurnMax = std::chrono::seconds(1);  // for a turn, and for the wait before it
  static constexpr uint64_t kFastRate = 2'500'000;  // bytes a second; a turn then takes a tenth of a second

  /// One connection. The caller must not move it between open() and close().
  class Account {
   public:
    uint64_t granted() const { return granted_; }
    uint64_t received() const { return received_; }
    bool busy() const { return busy_; }
    /// Returns true if a frame waits for admission.
    bool waiting() const { return waits_for_ > 0; }
    /// Returns true if a frame is admitted but not processed.
    bool admitted() const { return reserved_ > 0; }
    /// A part of a frame with events has arrived.
    void arriving(Instant now) { frame_at_ = frame_at_.value_or(now); }

   private:
    friend class ReceiverMemory;
    uint64_t granted_ = 0;
    uint64_t received_ = 0;
    uint64_t reserved_ = 0;   // size of the admitted frame
    uint64_t waits_for_ = 0;  // size of the frame that is not admitted
    uint64_t used_ = 0;       // received since the last review()
    bool busy_ = false;
    Instant busy_at_{};
    bool starved_ = false;             // it has sent NEED since its last credit
    bool fast_ = false;                // its last frame has arrived at kFastRate
    std::optional<Instant> frame_at_;  // when the arriving frame began
    Duration arrival_{};               // of the last complete frame
    enum class Turn : uint8_t { none, awaited, due, running } turn_ = Turn::none;
    Instant turn_at_{};       // of the last change of turn_
    uint64_t turn_from_ = 0;  // received_ when its turn began
  };

  explicit ReceiverMemory(uint64_t budget) : budget_(budget) {}

  void open() { ++accounts_; }
  /// Bytes of the connection that are in memory stay counted until consumed().
  void close(Account& account);

  // --- admission
  // Returns true if a complete frame of `size` may be processed. Otherwise do not read from the connection until
  // let_in() returns it.
  bool admit(Account& account, uint64_t size, Instant now);
  /// Returns the next waiting connection whose frame is now admitted, or null.
  Account* let_in();
  /// The admitted frame uses `bytes` of memory until consumed(). Returns false if it began without any credit.
  bool received(Account& account, uint64_t bytes, Instant now);
  /// The frame had no events, or was not kept: releases its memory.
  void finished(Account& account);
  /// Releases `bytes`. Also for connections that are closed.
  void consumed(uint64_t bytes);
  /// Returns false if frames are in memory, and none was consumed since the last call: the disk may hang.
  bool drains() { return std::exchange(drained_, false) || in_memory_ == 0; }

  // --- credit
  // The connection has sent NEED.
  void needs(Account& account, Instant now);
  /// Returns the cumulative credit to send, or nullopt if it has not changed enough. `consumed`: total bytes of the
  /// connection that were processed.
  std::optional<uint64_t> grant(Account& account, uint64_t consumed, Instant now);
  /// Returns the next connection whose turn has come, or null. Call grant() for it.
  Account* next_turn(Instant now);
  /// Call about once per second. Returns true if grant() may have credit for this or another connection now.
  bool look(Account& account, Instant now);

  uint64_t budget() const { return budget_; }
  uint64_t in_memory() const { return in_memory_; }
  uint64_t peak() const { return peak_; }
  size_t busy() const { return busy_; }
  size_t waiting() const { return waiting_.size(); }
  uint64_t waits() const { return waits_; }              // frames that had to wait for admission since the start
  uint64_t over_credit() const { return over_credit_; }  // frames that exceeded their credit
  uint64_t share(const Account& account) const;

 private:
  bool fits(uint64_t size) const { return in_memory_ == 0 || in_memory_ + size <= budget_; }
  void reserve(Account& account, uint64_t size);
  void mark_busy(Account& account, Instant now);
  bool takes_turns(const Account& account) const;
  void set_turn(Account& account, Account::Turn turn, Instant now);

  const uint64_t budget_;
  size_t accounts_ = 0;
  size_t busy_ = 0;
  uint64_t in_memory_ = 0;
  uint64_t peak_ = 0;
  uint64_t waits_ = 0;
  uint64_t over_credit_ = 0;
  std::deque<Account*> waiting_;
  std::deque<Account*> awaiting_turn_;
  size_t turns_ = 0;  // that are due or running
  bool drained_ = false;
};

}  // namespace ph::link
