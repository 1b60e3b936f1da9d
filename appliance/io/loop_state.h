// LoopState: the part of an IoLoop that its sockets use, private to this room. Owned by the IoLoop.
#pragma once

#include <atomic>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <thread>
#include <unordered_map>
#include <vector>

#include "base/random.h"
#include "io/descriptor.h"
#include "io/handshake_queue.h"
#include "io/loop.h"
#include "io/output_queue.h"
#include "io/peer_budget.h"
#include "io/resolver.h"
#include "io/timer_queue.h"

namespace ph::io {

class Socket;

/// Receives the events of a descriptor that the loop watches. An object whose watch ends goes to LoopState::closed,
/// because the current iteration may still pass an event to it.
class EventTarget {
 public:
  virtual void on_event(uint32_t events) = 0;

 protected:
  ~EventTarget() = default;
};

/// Maximum plaintext of one read, including an incomplete earlier record.
inline constexpr size_t kPlainBufferBytes = kReadBufferBytes + 32 * 1024;

// Large class: the sockets of a thread share its buffers, queues and budgets.
struct LoopState {
  LoopState();
  ~LoopState();

  /// One turn. Waits for the first event unless there is something to do without one.
  void turn();
  /// Changes the events for which the loop calls `target`, from `watched` to `events`; 0: none. Returns 0 or errno.
  /// Call it with 0 before closing the descriptor: if a new child process still has it, epoll continues to report it.
  int watch(int descriptor, EventTarget& target, uint32_t& watched, uint32_t events);
  /// `everything`: all that waits, not a part of a round.
  void write_dirty(bool everything = false);
  /// From any thread: a task of its own turn.
  void post(port::Task task);
  void wake();
  /// Returns true if posted tasks wait. They then run in this turn, after the events.
  bool poll_mailbox();
  /// The time when the handler at work began; outside of handlers, and for other threads, the time it is.
  Instant now();
  /// Queues `socket` for writing: at the end of this iteration if it responds to its latest input, otherwise within a
  /// round.
  void write_later(std::shared_ptr<Socket> socket, bool answer) {
    (answer ? answers_ : dirty_).push_back(std::move(socket));
  }
  std::unique_ptr<OutputQueue> take_output();
  void return_output(std::unique_ptr<OutputQueue> output);

  std::unique_ptr<char[]> read_buffer;  // kReadBufferBytes
  // kPlainBufferBytes: decrypted content of read_buffer; created when first needed
  std::unique_ptr<char[]> plain_buffer;
  TimerQueue timers;
  std::unordered_map<Socket*, std::shared_ptr<port::TlsContext>> secured;  // sockets with TLS
  std::unordered_map<Socket*, std::shared_ptr<Socket>> opening;            // accepted sockets without a handle
  std::vector<std::shared_ptr<void>> closed;                               // released at the end of the iteration
  HandshakeQueue handshakes{*this};
  Duration handshake_timeout;
  Duration output_timeout;
  std::vector<std::unique_ptr<OutputQueue>> spare_outputs;
  std::unique_ptr<Resolver> resolver;
  LoopCounters counters;
  PeerBudget peers;
  Random random;

  // The mailbox.
  std::mutex mailbox_mutex;
  std::condition_variable mailbox_room;
  std::vector<port::Task> mailbox;
  bool mailbox_scheduled = false;       // a drain is posted, or running
  std::atomic<std::thread::id> thread;  // the thread that runs the loop
  std::atomic<bool> stopping{false};

 private:
  bool wait_for_events();
  void drain_mailbox();
  void run_timers();
  void run_handshakes();
  bool writes_due() const { return !answers_.empty() || next_dirty_ < dirty_.size(); }
  Descriptor epoll_;
  Descriptor wakeup_;              // eventfd: another thread has posted
  std::vector<port::Task> batch_;  // taken from the mailbox, run from next_task_ on
  size_t next_task_ = 0;
  // Sockets to write. A round is the content of dirty_ at its beginning. It takes a few iterations, so that a socket
  // later in the round can collect more output.
  std::vector<std::shared_ptr<Socket>> answers_;
  std::vector<std::shared_ptr<Socket>> dirty_;  // from next_dirty_ on
  size_t next_dirty_ = 0;
  size_t round_left_ = 0;
  size_t round_share_ = 0;          // written in each of its turns
  uint64_t round_read_before_ = 0;  // bytes read when it began
  std::vector<std::shared_ptr<Socket>> writing_;
  bool mail_due_ = false;
  bool turning_ = false;
  bool now_known_ = false;  // forgotten at the begin of each handler
  Instant now_{};
};

}  // namespace ph::io
