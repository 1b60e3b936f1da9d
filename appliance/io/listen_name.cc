#include "io/listen_name.h"

#include <map>
#include <system_error>
#include <thread>

#include "io/clock.h"
#include "port/network.h"

namespace ph::io {

std::shared_ptr<ListenName> ListenName::of(const std::string& host) {
  static std::mutex mutex;
  static std::map<std::string, std::shared_ptr<ListenName>> names;
  const std::lock_guard lock(mutex);
  std::erase_if(names, [](const auto& name) { return name.second.use_count() == 1 && name.second->is_stale(); });
  auto& found = names[host];
  if (!found) found = std::make_shared<ListenName>(host);
  return found;
}

ListenName::ListenName(std::string host)
    : host_(std::move(host)), known_(fail(port::net_errors::name, host_ + ": the name server does not answer")) {}

bool ListenName::is_stale() const {
  constexpr Duration kKept = 10min;
  const std::lock_guard lock(mutex_);
  return steady_now() - changed_at_ > kKept;
}

void ListenName::refresh(Duration age_max) {
  {
    const std::lock_guard lock(mutex_);
    if (running_ || (changed_at_ != Instant{} && steady_now() - changed_at_ < age_max)) return;
    running_ = true;
    changed_at_ = steady_now();
  }
  try {
    std::thread([self = shared_from_this()] { self->finish(look_up(self->host_)); }).detach();
  } catch (const std::system_error& e) {
    finish(fail(port::net_errors::name, host_ + ": " + e.what()));
  }
}

void ListenName::finish(Result<Addresses> found) {
  const std::lock_guard lock(mutex_);
  if (found || !known_) known_ = std::move(found);
  running_ = false;
  changed_at_ = steady_now();
  ended_.notify_all();
}

void ListenName::await() {
  std::unique_lock lock(mutex_);
  ended_.wait_for(lock, changed_at_ + kPatience - steady_now(), [this] { return !running_; });
}

Result<Addresses> ListenName::addresses() const {
  const std::lock_guard lock(mutex_);
  return known_;
}

}  // namespace ph::io
