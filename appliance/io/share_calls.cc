#include "io/share_calls.h"

#include <algorithm>
#include <cerrno>

#include "base/log.h"
#include "io/posix_files.h"

namespace ph::io {
namespace {

constexpr size_t kShareThreadsMax = 24;  // more than PosixFiles::sync_together() uses, so that a probe gets one
constexpr Duration kSharePatience = std::chrono::seconds(2);
constexpr Duration kShareThreadIdleMax = std::chrono::minutes(1);
// A share is slow if such calls take more than a quarter of the time, and have added up to kSharePatience.
constexpr Duration kSlowCall = std::chrono::milliseconds(200);
constexpr int kSlowPartOfTime = 4;
constexpr Duration kSlowShownFor = std::chrono::seconds(5);

}  // namespace

std::unexpected<Error> ShareCalls::no_answer() const {
  return fail(port::file_errors::failed, mount_point_ + ": the file share does not answer", ETIMEDOUT);
}

Result<> ShareCalls::run(Job job, Kind kind, const Patience& patience) {
  const auto limited = [&] { return patience == port::Patience::limited || stops_loop(); };
  Lock lock(mutex_);
  if (ended_ || patience == port::Patience::none || (overdue_ > 0 && limited())) return no_answer();
  if (kind == Kind::change && limited())
    if (const auto probe = add_probe(); !ends_in_time(lock, *probe)) return give_up(probe);
  const auto call = add(std::move(job), kind);
  while (!ends_in_time(lock, *call)) {
    const bool changes = kind == Kind::change && call->begun_at != Clock::time_point();
    if (ended_ || (patience == port::Patience::none && !changes)) return give_up(call);
    if (kind == Kind::change || !limited()) continue;
    if (kind == Kind::read) return give_up(call);
    const auto probe = add_probe();
    if (!ends_in_time(lock, *call) && !probe->done) return give_up(call);
  }
  return {};
}

bool ShareCalls::ends_in_time(Lock& lock, Call& call) {
  const auto is_over = [&] { return call.done || ended_; };
  const Clock::time_point deadline = Clock::now() + kSharePatience;
  Fiber* const fiber = Fiber::current();
  if (fiber) call.bell = fiber->bell();
  while (fiber && !is_over() && Clock::now() < deadline) {
    lock.unlock();
    fiber->sleep(deadline - Clock::now());
    lock.lock();
  }
  if (!fiber) done_.wait_until(lock, deadline, is_over);
  return call.done;
}

/// Needs the lock.
std::unexpected<Error> ShareCalls::give_up(const std::shared_ptr<Call>& call) {
  if (std::erase(queue_, call) > 0) return no_answer();
  call->overdue = true;
  if (call->kind != Kind::read) ++overdue_writes_;
  if (overdue_++ == 0) log_error("file_share_hangs", {{"path", mount_point_}});
  return no_answer();
}

void ShareCalls::dispose(std::shared_ptr<void> handle) {
  const std::lock_guard lock(mutex_);
  add([owned = std::move(handle)] {}, Kind::read);
}

Result<port::DiskSpace> ShareCalls::latest_space(const std::string& path) {
  const std::lock_guard lock(mutex_);
  Space& space = spaces_[path];
  const auto ask = [this, path, &space] {
    auto answer = PosixFiles().space(path);
    const std::lock_guard answered(mutex_);
    space = {std::move(answer)};
  };
  if (!std::exchange(space.asked, true)) add(ask, Kind::read);
  return space.latest.value_or(no_answer());
}

std::optional<port::SlowShare> ShareCalls::slowness() {
  const std::lock_guard lock(mutex_);
  const Clock::time_point now = Clock::now();
  port::SlowShare out{mount_point_};
  for (const auto& call : running_) {
    out.waiting = std::max<Duration>(out.waiting, now - call->begun_at);
    out.in_change |= call->kind == Kind::change && now - call->begun_at >= kSharePatience;
  }
  if (out.waiting < kSharePatience && now >= slow_until_) return std::nullopt;
  return out;
}

void ShareCalls::end() {
  const std::lock_guard lock(mutex_);
  ended_ = true;
  done_.notify_all();
}

/// Needs the lock. No cache of the kernel answers this call.
std::shared_ptr<ShareCalls::Call> ShareCalls::add_probe() {
  return add([path = mount_point_] { (void)PosixFiles().space(path); }, Kind::read);
}

/// Needs the lock.
std::shared_ptr<ShareCalls::Call> ShareCalls::add(Job job, Kind kind) {
  queue_.push_back(std::make_shared<Call>(Call{std::move(job), kind}));
  added_.notify_one();
  if (queue_.size() > idle_ && threads_ < kShareThreadsMax) {
    ++threads_;
    std::thread([self = shared_from_this()] { self->serve(); }).detach();
  }
  return queue_.back();
}

void ShareCalls::serve() {
  Lock lock(mutex_);
  while (true) {
    ++idle_;
    const bool has_work =
        added_.wait_for(lock, kShareThreadIdleMax, [this] { return !queue_.empty() && overdue_writes_ == 0; });
    --idle_;
    if (!has_work) break;
    const std::shared_ptr<Call> call = std::move(queue_.front());
    queue_.pop_front();
    call->begun_at = Clock::now();
    running_.push_back(call);
    lock.unlock();
    call->job();
    call->job = nullptr;  // it may own the last reference to a file, and so close it
    lock.lock();
    std::erase(running_, call);
    note_end(*call);
  }
  --threads_;
}

/// Needs the lock.
void ShareCalls::note_end(Call& call) {
  call.done = true;
  if (const Clock::time_point now = Clock::now(); now - call.begun_at >= kSlowCall) {
    slow_time_ -= std::min<Duration>(slow_time_, (now - std::exchange(slow_call_at_, now)) / kSlowPartOfTime);
    slow_time_ = std::min<Duration>(slow_time_ + (now - call.begun_at), kSharePatience);
    if (slow_time_ == kSharePatience) slow_until_ = now + kSlowShownFor;
  }
  PH_ASSERT(!call.overdue || overdue_ > 0, "each overdue call is counted");
  if (call.overdue && --overdue_ == 0 && !ended_) log_info("file_share_answers", {{"path", mount_point_}});
  if (call.overdue && call.kind != Kind::read && --overdue_writes_ == 0) added_.notify_all();
  if (call.bell) call.bell->ring();
  done_.notify_all();
}

}  // namespace ph::io
