#include "io/api_client.h"

#include <fmt/format.h>

#include <array>
#include <boost/asio/io_context.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/write.hpp>
#include <cerrno>
#include <filesystem>
#include <optional>
#include <utility>

#include "codec/http/parser.h"
#include "io/socket_address.h"

namespace ph::io {
namespace {

constexpr size_t kApiHeadMax = 16UL * 1024;

/// Returns the error in terms of the node that does not respond.
Error api_error(const std::string& path, int os_error) {
  if (os_error == ENOENT || os_error == ECONNREFUSED)
    return {api_errors::unreachable, path + ": no process listens there; is posthouse running?", os_error};
  if (os_error == EACCES || os_error == EPERM)
    return {api_errors::denied, path + ": Permission denied: run as root or as a member of group `posthouse`",
            os_error};
  return fail_errno(api_errors::failed, path, os_error).error();
}

/// One request on a connection of its own. It reads while it writes, because the node may refuse a long body early.
class ApiCall {
 public:
  using OnPart = std::function<void(ByteView part)>;

  /// Takes the connected `descriptor`.
  ApiCall(std::string path, int descriptor, OnPart on_part)
      : path_(std::move(path)),
        socket_(context_, boost::asio::local::stream_protocol(), descriptor),
        on_part_(std::move(on_part)) {}

  Result<http::Response> run(const std::string& request, Duration timeout) {
    boost::asio::async_write(socket_, boost::asio::buffer(request), [](const boost::system::error_code&, size_t) {});
    read();
    context_.run_for(timeout);
    if (!outcome_ && streams()) context_.run();
    if (outcome_) return std::move(*outcome_);
    return fail(api_errors::timeout, fmt::format("{}: no response within {} ms", path_, timeout / 1ms), ETIMEDOUT);
  }

 private:
  bool streams() { return on_part_ && parser_.has_head() && parser_.message().status == 200; }

  void read() {
    socket_.async_read_some(boost::asio::buffer(piece_), [this](const boost::system::error_code& failed, size_t size) {
      input_.append(piece_.data(), size);
      failed ? ended() : parse();
      outcome_ ? context_.stop() : read();
    });
  }

  void parse() {
    size_t taken = 0;
    while (!outcome_) {
      const auto size = parser_.parse(ByteView(input_).substr(taken));
      if (!size) {
        outcome_ = fail(api_errors::failed, path_ + ": the response is too long, or is not HTTP");
        return;
      }
      taken += *size;
      if (streams()) {
        parser_.limit_body(UINT64_MAX);
        on_part_(std::exchange(parser_.message().body, {}));
      }
      if (parser_.complete()) outcome_ = std::move(parser_.message());
      if (*size == 0) break;
    }
    input_.erase(0, taken);
  }

  /// A response without a length ends with its connection.
  void ended() {
    if (parser_.end())
      outcome_ = std::move(parser_.message());
    else
      outcome_ = fail(api_errors::failed,
                      path_ + ": closed " + (parser_.has_head() ? "within the response" : "without a response"));
  }

  const std::string path_;
  boost::asio::io_context context_{1};
  boost::asio::local::stream_protocol::socket socket_;
  const OnPart on_part_;
  http::ResponseParser parser_{kApiHeadMax, kApiResponseMax};
  std::array<char, 65536> piece_{};
  std::string input_;  // not yet taken by the parser
  std::optional<Result<http::Response>> outcome_;
};

}  // namespace

Result<http::Response> ask_api(const std::string& socket_path, http::Request request, Duration timeout,
                               std::function<void(ByteView part)> on_part) {
  std::error_code failed;
  const std::string path = std::filesystem::absolute(socket_path, failed).string();
  if (path.empty()) return fail(api_errors::failed, "the path of the socket is empty");
  const auto descriptor = connect_local(path);
  if (!descriptor) return std::unexpected(api_error(socket_path, descriptor.error()));
  if (!request.body.empty()) request.fields.add("Content-Type", "application/json");
  request.keep_alive = false;
  return ApiCall(socket_path, *descriptor, std::move(on_part)).run(http::to_text(request, "localhost"), timeout);
}

Result<http::Response> stream_api(const std::string& socket_path, http::Request request,
                                  const std::function<void(std::string_view line)>& on_line) {
  std::string rest;
  return ask_api(socket_path, std::move(request), kApiTimeout, [&](ByteView part) {
    rest += part;
    size_t begin = 0;
    for (size_t end = rest.find('\n'); end != rest.npos; end = rest.find('\n', begin)) {
      on_line(std::string_view(rest).substr(begin, end - begin));
      begin = end + 1;
    }
    rest.erase(0, begin);
  });
}

}  // namespace ph::io
