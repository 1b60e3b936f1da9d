#include "io/signals.h"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <system_error>

#include "io/input_watch.h"

namespace ph::io {
namespace {

constexpr std::array kHandled = {SIGTERM, SIGINT, SIGHUP};

std::atomic<int> signal_pipe{-1};  // its end for writing
std::atomic<bool> stop_signal_seen{false};

/// Writes the number into the pipe of Signals, because a signal handler may call few functions.
void pass_on(int number) {
  const int os_error = errno;
  if (number != SIGHUP) stop_signal_seen = true;
  const char byte = static_cast<char>(number);
  (void)!::write(signal_pipe, &byte, sizeof byte);
  errno = os_error;
}

}  // namespace

void ignore_signals() {
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGIO, SIG_IGN);
}

bool stop_signalled() {
  return stop_signal_seen;
}

class Signals::Pipe {
 public:
  Pipe(LoopState& loop, std::move_only_function<void(int)> stop, port::Task reload)
      : stop_(std::move(stop)), reload_(std::move(reload)) {
    int ends[2];
    if (::pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) throw std::system_error(errno, std::generic_category(), "pipe");
    output_ = Descriptor(ends[1]);
    input_ = std::make_unique<InputWatch>(loop, Descriptor(ends[0]), [this] { read_one(); });
    if (const int os_error = input_->start(); os_error != 0)
      throw std::system_error(os_error, std::generic_category(), "epoll");
    signal_pipe = output_.get();
    struct sigaction action{};
    action.sa_handler = &pass_on;
    action.sa_flags = SA_RESTART;
    for (size_t i = 0; i < kHandled.size(); ++i) ::sigaction(kHandled[i], &action, &before_[i]);
  }
  ~Pipe() {
    for (size_t i = 0; i < kHandled.size(); ++i) ::sigaction(kHandled[i], &before_[i], nullptr);
    signal_pipe = -1;
  }

 private:
  /// Further signals follow in the next iteration.
  void read_one() {
    char number = 0;
    if (::read(input_->descriptor(), &number, sizeof number) != sizeof number) return;
    if (number == SIGHUP)
      reload_();
    else
      stop_(number);
  }

  std::move_only_function<void(int)> stop_;
  port::Task reload_;
  Descriptor output_;
  std::unique_ptr<InputWatch> input_;
  std::array<struct sigaction, kHandled.size()> before_{};
};

Signals::Signals(IoLoop& loop, std::move_only_function<void(int)> stop, port::Task reload)
    : pipe_(std::make_unique<Pipe>(loop.state(), std::move(stop), std::move(reload))) {}

Signals::~Signals() = default;

}  // namespace ph::io
