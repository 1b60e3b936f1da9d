#include "io/fiber.h"

#include <sys/mman.h>
#include <ucontext.h>

#include <csignal>
#include <utility>

#include "base/result.h"

#if defined(__has_feature)
#define PH_HAS_FEATURE(name) __has_feature(name)
#else
#define PH_HAS_FEATURE(name) 0
#endif
#if defined(__SANITIZE_ADDRESS__) || PH_HAS_FEATURE(address_sanitizer)
#include <sanitizer/common_interface_defs.h>
#define PH_FOR_ASAN(call) call
#else
#define PH_FOR_ASAN(call)
#endif
#if defined(__SANITIZE_THREAD__) || PH_HAS_FEATURE(thread_sanitizer)
#include <sanitizer/tsan_interface.h>
#define PH_FOR_TSAN(call) call
#else
#define PH_FOR_TSAN(call)
#endif

namespace ph::io {
namespace {

constexpr size_t kFiberStackBytes = size_t{8} << 20;  // as for a thread; only the used pages take memory
constexpr size_t kFiberGuardBytes = size_t{64} << 10;
// A healthy share answers sooner than a busy loop would return. So a task keeps the thread for this long.
constexpr auto kFiberTurn = std::chrono::milliseconds(1);

Fiber*& running_fiber() {
  thread_local Fiber* running = nullptr;
  return running;
}

}  // namespace

/// The memory and the registers of a fiber. Sanitizers must be told of each change of stacks.
class Fiber::Stack {
 public:
  explicit Stack(void (*function)())
      : memory_(::mmap(nullptr, kFiberStackBytes, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK | MAP_NORESERVE, -1, 0)) {
    PH_ASSERT(memory_ != MAP_FAILED, "the process has addresses for a stack");
    (void)::mprotect(memory_, kFiberGuardBytes, PROT_NONE);
    (void)::getcontext(&own_);
    own_.uc_stack.ss_sp = memory_;
    own_.uc_stack.ss_size = kFiberStackBytes;
    ::makecontext(&own_, function, 0);
    PH_FOR_TSAN(own_name_ = __tsan_create_fiber(0));
  }
  ~Stack() {
    PH_FOR_TSAN(__tsan_destroy_fiber(own_name_));
    (void)::munmap(memory_, kFiberStackBytes);
  }
  Stack(const Stack&) = delete;
  Stack& operator=(const Stack&) = delete;

  void enter() {
    (void)::pthread_sigmask(SIG_SETMASK, nullptr, &own_.uc_sigmask);  // or the switch would restore an earlier one
    [[maybe_unused]] void* frames = nullptr;
    PH_FOR_ASAN(__sanitizer_start_switch_fiber(&frames, memory_, kFiberStackBytes));
    PH_FOR_TSAN(caller_name_ = __tsan_get_current_fiber());
    PH_FOR_TSAN(__tsan_switch_to_fiber(own_name_, 0));
    (void)::swapcontext(&caller_, &own_);
    PH_FOR_ASAN(__sanitizer_finish_switch_fiber(frames, nullptr, nullptr));
  }
  /// The function of the stack calls this first.
  void entered([[maybe_unused]] void* frames) {
    PH_FOR_ASAN(__sanitizer_finish_switch_fiber(frames, &caller_bottom_, &caller_bytes_));
  }
  /// Returns from enter(). The next enter() returns from here.
  void leave() {
    void* frames = nullptr;
    PH_FOR_ASAN(__sanitizer_start_switch_fiber(&frames, caller_bottom_, caller_bytes_));
    PH_FOR_TSAN(__tsan_switch_to_fiber(caller_name_, 0));
    (void)::swapcontext(&own_, &caller_);
    entered(frames);
  }

 private:
  void* const memory_;
  ucontext_t own_{};
  ucontext_t caller_{};
  [[maybe_unused]] const void* caller_bottom_ = nullptr;
  [[maybe_unused]] size_t caller_bytes_ = 0;
  [[maybe_unused]] void* own_name_ = nullptr;
  [[maybe_unused]] void* caller_name_ = nullptr;
};

void Fiber::Bell::ring() {
  const std::lock_guard lock(mutex_);
  rung_ = true;
  changed_.notify_one();
  if (!fiber_ || !std::exchange(asleep_, false)) return;
  fiber_->loop_.post([self = shared_from_this()] {
    if (self->fiber_ && self->fiber_->sleeping_) self->fiber_->enter();
  });
}

Fiber::Fiber(port::Loop& loop) : loop_(loop), stack_(std::make_unique<Stack>(serve)), timer_(loop.make_timer()) {
  bell_->fiber_ = this;
}

Fiber::~Fiber() {
  const std::lock_guard lock(bell_->mutex_);
  bell_->fiber_ = nullptr;
}

Fiber* Fiber::current() {
  return running_fiber();
}

void Fiber::run(port::Task task) {
  tasks_.push_back(std::move(task));
  if (!std::exchange(busy_, true)) enter();
}

/// One fiber may enter another, and goes on when that one sleeps.
void Fiber::enter() {
  timer_->cancel();
  sleeping_ = false;
  entered_at_ = std::chrono::steady_clock::now();
  Fiber* const caller = std::exchange(running_fiber(), this);
  stack_->enter();
  running_fiber() = caller;
}

void Fiber::serve() {
  Fiber& self = *running_fiber();
  self.stack_->entered(nullptr);
  while (true) {
    for (; !self.tasks_.empty(); self.tasks_.pop_front()) self.tasks_.front()();
    self.busy_ = false;
    self.stack_->leave();
  }
}

void Fiber::sleep(Duration most) {
  PH_ASSERT(running_fiber() == this, "only a task of the fiber sleeps");
  std::unique_lock lock(bell_->mutex_);
  if (!bell_->changed_.wait_until(lock, entered_at_ + kFiberTurn, [this] { return bell_->rung_; })) {
    bell_->asleep_ = sleeping_ = true;
    lock.unlock();
    timer_->start(most, [this] { enter(); });
    stack_->leave();
    lock.lock();
  }
  bell_->rung_ = bell_->asleep_ = false;
}

void Fiber::finish_by(std::chrono::steady_clock::time_point deadline) {
  while (sleeping_ && std::chrono::steady_clock::now() < deadline) {
    std::unique_lock lock(bell_->mutex_);
    if (!bell_->changed_.wait_until(lock, deadline, [this] { return bell_->rung_; })) return;
    lock.unlock();
    enter();
  }
}

}  // namespace ph::io
