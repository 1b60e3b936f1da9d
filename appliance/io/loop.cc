#include "io/loop.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <system_error>

#include "io/clock.h"
#include "io/datagram_socket.h"
#include "io/listener.h"
#include "io/loop_state.h"
#include "io/random_seed.h"
#include "io/socket.h"

namespace ph::io {
namespace {

constexpr size_t kSpareOutputs = 64;    // idle output queues kept for reuse
constexpr size_t kTasksPerTurn = 4096;  // posted tasks run before sockets get their turn again

constexpr Duration kChainMax = std::chrono::microseconds(200);  // of tasks that tasks post, in a quiet loop

constexpr int kEventsPerTurn = 256;
constexpr int kTimersPerTurn = 256;
constexpr size_t kTurnsPerRound = 4;           // of writes; one of fewer sockets takes a turn for each
constexpr uint64_t kReadPerRound = 64 * 1024;  // after so much new input a round is ended at once

}  // namespace

// --- LoopState

LoopState::LoopState()
    : read_buffer(std::make_unique_for_overwrite<char[]>(kReadBufferBytes)),
      handshake_timeout(kHandshakeTimeout),
      output_timeout(port::kOutputStallTimeout),
      resolver(std::make_unique<Resolver>(*this)),
      random(random_seed()),
      epoll_(::epoll_create1(EPOLL_CLOEXEC)),
      wakeup_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
  epoll_event wakeup{};
  wakeup.events = EPOLLIN | EPOLLET;  // each write is an event, so the counter need not be read
  if (!epoll_.open() || !wakeup_.open() || ::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, wakeup_.get(), &wakeup) != 0)
    throw std::system_error(errno, std::generic_category(), "epoll");
}

LoopState::~LoopState() {
  resolver.reset();  // from here on no lookup's thread posts to us
  handshakes.finish();
  // Tasks and queued sockets may own connections, which use the other members.
  std::vector<port::Task> left;
  {
    std::lock_guard lock(mailbox_mutex);
    left.swap(mailbox);
  }
  left.clear();
  batch_.clear();
  answers_.clear();
  dirty_.clear();
  writing_.clear();
  std::exchange(opening, {}).clear();
  std::exchange(closed, {}).clear();
}

void LoopState::turn() {
  counters.turns.add();
  turning_ = true;
  const bool quiet = wait_for_events();
  if (mail_due_) drain_mailbox();
  run_timers();
  // One message passes a chain of posted tasks. In a quiet loop, a poll before each of them would find nothing.
  if (quiet && mail_due_)
    for (const Instant until = steady_now() + kChainMax; mail_due_ && steady_now() < until;) drain_mailbox();
  run_handshakes();
  write_dirty();
  closed.clear();
  turning_ = now_known_ = false;
}

/// Passes events of the kernel to their targets, and records pending mail. Returns true if the loop had no work, and
/// has now got at most one event.
bool LoopState::wait_for_events() {
  const bool busy = mail_due_ || writes_due() || handshakes.ready();
  epoll_event events[kEventsPerTurn];
  const int n = ::epoll_wait(epoll_.get(), events, kEventsPerTurn, busy ? 0 : timers.timeout());
  for (int i = 0; i < n; ++i) {
    if (!events[i].data.ptr) {
      mail_due_ = true;
      continue;
    }
    now_known_ = false;
    static_cast<EventTarget*>(events[i].data.ptr)->on_event(events[i].events);
  }
  return !busy && n <= 1;
}

void LoopState::run_timers() {
  if (timers.empty()) return;
  const Instant expired_by = now();
  for (int i = 0; i < kTimersPerTurn; ++i) {
    port::Task task = timers.take_expired(expired_by);
    if (!task) return;
    now_known_ = false;
    task();
  }
}

int LoopState::watch(int descriptor, EventTarget& target, uint32_t& watched, uint32_t events) {
  if (events == watched) return 0;
  const int change = events == 0 ? EPOLL_CTL_DEL : watched == 0 ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
  epoll_event event{};
  event.events = events;
  event.data.ptr = &target;
  if (::epoll_ctl(epoll_.get(), change, descriptor, &event) != 0) return errno;
  watched = events;
  return 0;
}

Instant LoopState::now() {
  if (!turning_ || thread.load(std::memory_order_relaxed) != std::this_thread::get_id()) return steady_now();
  if (!std::exchange(now_known_, true)) now_ = steady_now();
  return now_;
}

void LoopState::wake() {
  const uint64_t one = 1;
  (void)!::write(wakeup_.get(), &one, sizeof one);
}

void LoopState::run_handshakes() {
  for (int i = 0; i < kHandshakesPerTurn && handshakes.ready(); ++i) {
    const auto socket = handshakes.pop();
    now_known_ = false;
    socket->handshake_now();
  }
}

void LoopState::post(port::Task task) {
  std::unique_lock lock(mailbox_mutex);
  if (mailbox.size() >= kMailboxMax && thread.load() != std::this_thread::get_id()) {
    counters.mailbox_full.fetch_add(1, std::memory_order_relaxed);
    // Tasks are needed completions, so they are never dropped. Two loops that post to each other must not wait forever,
    // so a full mailbox only slows the producer down.
    mailbox_room.wait_for(lock, kMailboxWait, [&] { return mailbox.size() < kMailboxMax; });
  }
  mailbox.push_back(std::move(task));
  if (std::exchange(mailbox_scheduled, true)) return;
  lock.unlock();
  if (thread.load() == std::this_thread::get_id())
    mail_due_ = true;
  else
    wake();
}

bool LoopState::poll_mailbox() {
  const std::lock_guard lock(mailbox_mutex);
  if (mailbox_scheduled) mail_due_ = true;
  return mailbox_scheduled;
}

void LoopState::drain_mailbox() {
  mail_due_ = false;
  if (next_task_ == batch_.size()) {
    batch_.clear();
    next_task_ = 0;
    std::lock_guard lock(mailbox_mutex);
    if (mailbox.empty()) {
      mailbox_scheduled = false;
      return;
    }
    batch_.swap(mailbox);
    mailbox_room.notify_all();
  }
  size_t end = std::min(batch_.size(), next_task_ + kTasksPerTurn);
  counters.tasks.add(end - next_task_);
  while (next_task_ < end) {
    auto task = std::move(batch_[next_task_++]);
    now_known_ = false;
    task();
  }
  {
    std::lock_guard lock(mailbox_mutex);
    if (next_task_ == batch_.size() && mailbox.empty()) {
      mailbox_scheduled = false;
      return;
    }
  }
  mail_due_ = true;
}

/// Between the parts of a round the loop polls for new input, whose output joins the connections that are still to be
/// written. Under load, more output thus goes into each system call, which costs more than the rest of the work for a
/// message. This delays no connection, because the round does not end later.
void LoopState::write_dirty(bool everything) {
  // Output of handlers in this phase waits for the next iteration, so that an iteration ends.
  writing_.swap(answers_);
  if (everything || round_left_ == 0) {
    round_left_ = dirty_.size() - next_dirty_;
    round_share_ = (round_left_ + kTurnsPerRound - 1) / kTurnsPerRound;
    round_read_before_ = counters.bytes_read.get();
  }
  const bool whole_round = everything || counters.bytes_read.get() - round_read_before_ > kReadPerRound;
  const size_t end = next_dirty_ + (whole_round ? round_left_ : std::min(round_left_, round_share_));
  round_left_ -= end - next_dirty_;
  for (auto& socket : writing_) {
    now_known_ = false;
    socket->write_now();
  }
  writing_.clear();
  while (next_dirty_ < end) {
    auto socket = std::move(dirty_[next_dirty_++]);
    now_known_ = false;
    socket->write_now();
  }
  if (next_dirty_ == dirty_.size() || next_dirty_ > dirty_.size() / 2) {
    dirty_.erase(dirty_.begin(), dirty_.begin() + static_cast<ptrdiff_t>(next_dirty_));
    next_dirty_ = 0;
  }
}

std::unique_ptr<OutputQueue> LoopState::take_output() {
  if (spare_outputs.empty()) return std::make_unique<OutputQueue>();
  auto output = std::move(spare_outputs.back());
  spare_outputs.pop_back();
  return output;
}

void LoopState::return_output(std::unique_ptr<OutputQueue> output) {
  if (spare_outputs.size() >= kSpareOutputs) return;
  output->clear();
  spare_outputs.push_back(std::move(output));
}

// --- IoLoop

IoLoop::IoLoop() : state_(std::make_unique<LoopState>()) {}
IoLoop::~IoLoop() = default;

void IoLoop::run() {
  state_->thread = std::this_thread::get_id();
  while (!state_->stopping) state_->turn();
  state_->write_dirty(true);
  state_->thread = std::thread::id();
}

void IoLoop::stop() {
  state_->stopping = true;
  state_->wake();
}

bool IoLoop::run_until(const std::function<bool()>& done, Duration bound) {
  state_->thread = std::this_thread::get_id();
  bool late = false;
  LoopTimer timer(state_->timers);
  timer.start(bound, [&late] { late = true; });
  bool reached = done();
  while (!reached && !late && !state_->stopping) {
    state_->turn();
    reached = done();
  }
  state_->thread = std::thread::id();
  return reached;
}

Instant IoLoop::now() const {
  return state_->now();
}
Instant IoLoop::exact_now() const {
  return steady_now();
}
WallTime IoLoop::wall_now() const {
  return io::wall_now();
}
std::unique_ptr<port::Timer> IoLoop::make_timer() {
  return std::make_unique<LoopTimer>(state_->timers);
}
void IoLoop::post(port::Task task) {
  state_->post(std::move(task));
}
Random& IoLoop::random() {
  // A machine that resumes from a memory snapshot would repeat its ids. The nanoseconds of its clock differ at once.
  state_->random = Random(state_->random.next() ^ static_cast<uint64_t>(steady_now().time_since_epoch().count()));
  return state_->random;
}
const LoopCounters& IoLoop::counters() const {
  return state_->counters;
}
void IoLoop::set_handshake_timeout(Duration timeout) {
  state_->handshake_timeout = timeout;
}
void IoLoop::set_output_timeout(Duration timeout) {
  state_->output_timeout = timeout;
}
void IoLoop::check_tls_peers() {
  const auto all = state_->secured;  // a socket that closes leaves the map
  for (const auto& [socket, context] : all) socket->check_tls_peer(*context);
}
LoopState& IoLoop::state() {
  return *state_;
}

std::unique_ptr<port::Connection> IoLoop::connect(const port::Endpoint& to, port::ConnectOptions options,
                                                  port::ConnectionHandler& handler) {
  return std::make_shared<Socket>(*state_)->connect(to, std::move(options), handler);
}

Result<std::unique_ptr<port::Listener>> IoLoop::listen(const port::Endpoint& at, port::ListenOptions options,
                                                       port::AcceptFn accept) {
  return listen_at(*state_, at, std::move(options), std::move(accept));
}

Result<std::unique_ptr<port::DatagramSocket>> IoLoop::receive_datagrams(const port::Endpoint& at,
                                                                        port::DatagramFn receive) {
  return receive_datagrams_at(*state_, at, std::move(receive));
}

}  // namespace ph::io
