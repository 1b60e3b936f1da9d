// The client's side of the helper's socket: sends the request and its body, and reads progress and answer meanwhile.
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <optional>

#include "base/result.h"
#include "codec/json/read.h"
#include "host/helper/descriptor.h"
#include "host/helper/helper.h"
#include "io/upload_end.h"

namespace ph::host {
namespace {

namespace json = boost::json;

constexpr ErrorCode kNoHelper{"helper.unreachable"};
constexpr ErrorCode kNoAnswer{"helper.no_answer"};

Result<Descriptor> connect_helper(const std::string& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) return fail(kNoHelper, path + ": the path is too long");
  std::memcpy(address.sun_path, path.data(), path.size());
  Descriptor connection(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!connection.open()) return fail_errno(kNoHelper, path, errno);
  if (::connect(connection.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0) return connection;
  if (errno == EACCES)
    return fail(kNoHelper, path + ": permission denied; run this command as root or as a member of posthouse-admin");
  return fail_errno(kNoHelper, path + " (is posthouse-helper.socket active?)", errno);
}

/// One exchange with the helper. Sending never blocks, so that an early answer is read while a body is on its way.
class Exchange {
 public:
  Exchange(int connection, int body, std::string request)
      : connection_(connection), body_(body), output_(std::move(request)) {}

  Result<HelperAnswer> run(const Progress& progress) {
    while (!answer_) {
      std::array<pollfd, 2> events{{{connection_, POLLIN, 0}, {output_.empty() ? body_ : -1, POLLIN, 0}}};
      if (!output_.empty()) events[0].events |= POLLOUT;
      if (::poll(events.data(), events.size(), -1) < 0) {
        if (errno == EINTR) continue;
        return fail_errno(kNoAnswer, "poll", errno);
      }
      if ((events[0].revents & POLLOUT) != 0) send_some();
      if (events[1].revents != 0) PH_TRY(read_body());
      if ((events[0].revents & ~POLLOUT) != 0) PH_TRY(read_answer(progress));
    }
    return std::move(*answer_);
  }

 private:
  void send_some() {
    const ssize_t n = ::send(connection_, output_.data(), output_.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n >= 0) {
      output_.erase(0, static_cast<size_t>(n));
    } else if (errno != EINTR && errno != EAGAIN) {
      output_.clear();  // the helper accepts no more: its answer has the reason
      body_ = -1;
    }
  }

  /// Reads the next piece of the body and frames it; the end of the body is a chunk without bytes.
  Result<> read_body() {
    std::string piece(kBodyChunkMax, '\0');
    const ssize_t n = ::read(body_, piece.data(), piece.size());
    if (n < 0 && (errno == EINTR || errno == EAGAIN)) return {};
    if (n < 0) return fail_errno(body_errors::failed, "body", errno);
    if (n == 0) PH_TRY(io::check_upload_end(body_));
    piece.resize(static_cast<size_t>(n));
    for (int shift = 24; shift >= 0; shift -= 8) output_.push_back(static_cast<char>(piece.size() >> shift & 0xFFU));
    output_ += piece;
    if (n == 0) body_ = -1;
    return {};
  }

  Result<> read_answer(const Progress& progress) {
    std::array<char, 16384> piece{};
    const ssize_t n = ::recv(connection_, piece.data(), piece.size(), MSG_DONTWAIT);
    if (n < 0 && (errno == EINTR || errno == EAGAIN)) return {};
    if (n <= 0)
      return fail(kNoAnswer,
                  "the root helper ended without an answer; the journal of posthouse-helper@ has the reason");
    input_.append(piece.data(), static_cast<size_t>(n));
    if (input_.size() > kHelperAnswerMax) return fail(kNoAnswer, "the answer of the root helper is too long");
    for (size_t end = input_.find('\n'); end != std::string::npos && !answer_; end = input_.find('\n')) {
      PH_TRY(take_line(input_.substr(0, end), progress));
      input_.erase(0, end + 1);
    }
    return {};
  }

  Result<> take_line(const std::string& line, const Progress& progress) {
    const json::value value = parse_json(line);
    const json::object* object = value.if_object();
    if (!object) return fail(kNoAnswer, "malformed answer of the root helper");
    if (const json::value* text = object->if_contains("progress"); text && text->is_string()) {
      progress(std::string_view(text->get_string()));
      return {};
    }
    const json::value* exit = object->if_contains("exit");
    const json::value* text = object->if_contains("text");
    const json::value* document = object->if_contains("document");
    if (!exit || !exit->is_int64() || !text || !text->is_string() || !document || !document->is_object())
      return fail(kNoAnswer, "malformed answer of the root helper");
    answer_ =
        HelperAnswer{static_cast<int>(exit->get_int64()), std::string(text->get_string()), document->get_object()};
    return {};
  }

  int connection_, body_;
  std::string output_, input_;
  std::optional<HelperAnswer> answer_;
};

}  // namespace

HelperAnswer perform_at(const std::string& path, std::string_view action, const json::object& arguments, int body_fd,
                        const Progress& progress) {
  const json::object request{{"action", action}, {"arguments", arguments}, {"body", body_fd >= 0}};
  const auto connection = connect_helper(path);
  if (!connection) return {1, connection.error().to_string(), {}};
  auto answer = Exchange(connection->get(), body_fd, json::serialize(request) + "\n").run(progress);
  if (!answer) return {1, answer.error().to_string(), {}};
  return std::move(*answer);
}

}  // namespace ph::host
