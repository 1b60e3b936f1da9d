#include "host/update/feed.h"

#include <sys/socket.h>

#include <cerrno>

#include "base/time.h"
#include "io/clock.h"
#include "io/write_all.h"

namespace ph::update {
namespace {

constexpr size_t kPieceMax = 64UL * 1024;

/// Returns the time that `bytes` take at `rate` bytes per second.
Duration duration_of(uint64_t bytes, uint64_t rate) {
  return std::chrono::duration_cast<Duration>(
      std::chrono::duration<double>(static_cast<double>(bytes) / static_cast<double>(rate)));
}

}  // namespace

Result<std::unique_ptr<Feed>> Feed::start(std::string header, UpdateSource* source, uint64_t rate) {
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return fail_errno(source_errors::failed, "socketpair", errno);
  std::unique_ptr<Feed> feed(new Feed);
  feed->output_ = host::Descriptor(ends[0]);
  feed->input_ = host::Descriptor(ends[1]);
  feed->thread_ =
      std::thread([feed = feed.get(), header = std::move(header), source, rate] { feed->run(header, source, rate); });
  return feed;
}

Feed::~Feed() {
  if (thread_.joinable()) (void)finish();
}

void Feed::run(const std::string& header, UpdateSource* source, uint64_t rate) {
  const Instant begin = io::steady_now();
  uint64_t sent = 0;
  std::string buffer(kPieceMax, '\0');
  bool open = io::send_all(input_.get(), header);  // false: the action ended
  while (open && source) {
    auto count = source->read(buffer);
    if (!count) {
      result_ = std::unexpected(count.error());
      break;
    }
    if (*count == 0) break;
    open = io::send_all(input_.get(), {buffer.data(), *count});
    sent += *count;
    if (rate > 0) std::this_thread::sleep_for(begin + duration_of(sent, rate) - io::steady_now());
  }
  input_.close();
}

Result<> Feed::finish() {
  ::shutdown(output_.get(), SHUT_RDWR);
  if (thread_.joinable()) thread_.join();
  return result_;
}

}  // namespace ph::update
