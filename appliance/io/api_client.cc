#include "io/api_client.h"

#include <fmt/format.h>

#include <cerrno>
#include <filesystem>
#include <optional>
#include <utility>

#include "io/loop.h"
#include "service/http/client.h"

namespace ph::io {
namespace {

/// Returns the error in terms of the node that does not respond.
Error api_error(const std::string& path, const Error& why, Duration timeout) {
  const int os_error = why.os_error;
  if (os_error == ENOENT || os_error == ECONNREFUSED)
    return {api_errors::unreachable, path + ": no process listens there; is posthouse running?", os_error};
  if (os_error == EACCES || os_error == EPERM)
    return {api_errors::denied, path + ": Permission denied: run as root or as a member of group `posthouse`",
            os_error};
  if (why.code == http::client_errors::timeout)
    return {api_errors::timeout, fmt::format("{}: no response within {} ms", path, timeout / 1ms), ETIMEDOUT};
  if (why.code == port::net_errors::closed || why.code == port::net_errors::reset)
    return {api_errors::failed, path + ": closed without a response"};
  if (os_error != 0) return fail_errno(api_errors::failed, path, os_error).error();
  return {api_errors::failed, path + ": the response is incomplete, too long, or not HTTP"};
}

}  // namespace

Result<http::Response> ask_api(const std::string& socket_path, http::Request request, Duration timeout,
                               std::function<void(ByteView part)> on_part) {
  std::error_code failed;
  const std::string path = std::filesystem::absolute(socket_path, failed).string();
  if (path.empty()) return fail(api_errors::failed, "the path of the socket is empty");
  if (!request.body.empty()) request.fields.add("Content-Type", "application/json");
  IoLoop loop;
  http::Client client(loop, loop);
  std::optional<Result<http::Response>> outcome;
  client.send({.endpoint = {path}, .timeout = timeout, .response_max = kApiResponseMax, .on_part = std::move(on_part)},
              std::move(request), [&](Result<http::Response> got) { outcome = std::move(got); });
  while (!outcome) loop.run_until([&] { return outcome.has_value(); }, 1h);
  if (!*outcome) return std::unexpected(api_error(socket_path, outcome->error(), timeout));
  return std::move(*outcome);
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
