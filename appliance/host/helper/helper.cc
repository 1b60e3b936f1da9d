#include "host/helper/helper.h"

#include <sys/socket.h>
#include <sys/time.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <exception>
#include <optional>

#include "base/log.h"
#include "base/result.h"
#include "codec/json/read.h"
#include "io/write_all.h"

namespace ph::host {
namespace {

namespace json = boost::json;

constexpr int kExitFailed = 1, kExitInvalid = 2;

/// Returns the request's line without its end; nothing if the line is incomplete or too long. Single bytes are read
/// because the bytes behind the line belong to the body.
std::optional<std::string> read_request_line(int connection) {
  std::string line;
  while (line.size() < kHelperRequestMax) {
    char c = 0;
    const ssize_t n = ::recv(connection, &c, 1, 0);
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return std::nullopt;
    if (c == '\n') return line;
    line.push_back(c);
  }
  return std::nullopt;
}

struct ParsedRequest {
  HelperRequest request;
  bool body = false;
};

std::optional<ParsedRequest> parse_request(const std::string& line) {
  const json::value value = parse_json(line);
  if (!value.is_object()) return std::nullopt;
  const json::object& object = value.get_object();
  const json::value* action = object.if_contains("action");
  const json::value* arguments = object.if_contains("arguments");
  if (!action || !action->is_string() || !arguments || !arguments->is_object()) return std::nullopt;
  return ParsedRequest{{std::string(action->get_string()), arguments->get_object(), {}}, flag_field(object, "body")};
}

void limit_waiting(int connection) {
  const timeval idle{std::chrono::duration_cast<std::chrono::seconds>(kHelperIdleMax).count(), 0};
  ::setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &idle, sizeof idle);
  ::setsockopt(connection, SOL_SOCKET, SO_SNDTIMEO, &idle, sizeof idle);
}

std::string line_of(const HelperAnswer& answer) {
  return json::serialize(json::object{{"exit", answer.exit}, {"text", answer.text}, {"document", answer.document}}) +
         "\n";
}

}  // namespace

std::string HelperRequest::text(std::string_view name) const {
  return text_field(arguments, name);
}

bool HelperRequest::flag(std::string_view name) const {
  return flag_field(arguments, name);
}

void HelperActions::add(std::string name, uint64_t body_bytes_max, HelperAction run) {
  const bool added = entries_.try_emplace(std::move(name), Entry{body_bytes_max, std::move(run)}).second;
  PH_ASSERT(added, "each action of the helper has one implementation");
}

void HelperActions::refuse(const std::string& reason, const std::function<bool(std::string_view)>& stays) {
  for (auto& [name, entry] : entries_)
    if (!stays(name))
      entry.run = [reason](HelperRequest&, const Progress&) { return HelperAnswer{kExitFailed, reason, {}}; };
}

HelperAnswer HelperActions::run(HelperRequest request, const std::function<BodyReader(uint64_t)>& body,
                                const Progress& progress) const {
  const auto found = entries_.find(request.action);
  if (found == entries_.end()) return {kExitInvalid, "unknown action " + request.action, {}};
  request.body = body(found->second.body_bytes_max);
  try {
    return found->second.run(request, progress);
  } catch (const std::exception& e) {
    return {kExitFailed, request.action + ": " + e.what(), {}};
  }
}

void print_progress(std::string_view text) {
  std::fprintf(stderr, "%.*s\n", static_cast<int>(text.size()), text.data());
}

HelperAnswer perform(const HelperActions& actions, std::string action, json::object arguments, int body_fd,
                     const Progress& progress) {
  if (::geteuid() != 0) return perform_at(std::string(kHelperSocket), action, arguments, body_fd, progress);
  return actions.run(
      {std::move(action), std::move(arguments), {}},
      [body_fd](uint64_t bytes_max) { return body_fd < 0 ? BodyReader() : BodyReader::of_file(body_fd, bytes_max); },
      progress);
}

void serve_helper(const HelperActions& actions, int connection) {
  limit_waiting(connection);
  ucred peer{};
  socklen_t size = sizeof peer;
  if (::getsockopt(connection, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) return;
  const auto line = read_request_line(connection);
  auto parsed = line ? parse_request(*line) : std::nullopt;
  if (!parsed) {
    log_warn("helper_request_refused", {{"uid", peer.uid}, {"reason", "malformed request"}});
    io::send_all(connection, line_of({kExitInvalid, "malformed request", {}}));
    return;
  }
  const std::string action = parsed->request.action;
  log_info("helper_action_started", {{"action", action}, {"uid", peer.uid}, {"pid", peer.pid}});
  bool connected = true;
  const HelperAnswer answer = actions.run(
      std::move(parsed->request),
      [&](uint64_t bytes_max) { return parsed->body ? BodyReader::of_chunks(connection, bytes_max) : BodyReader(); },
      [&](std::string_view text) {
        if (connected) connected = io::send_all(connection, json::serialize(json::object{{"progress", text}}) + "\n");
      });
  log_info("helper_action_finished", {{"action", action}, {"uid", peer.uid}, {"exit", answer.exit}});
  if (connected) io::send_all(connection, line_of(answer));
}

}  // namespace ph::host
