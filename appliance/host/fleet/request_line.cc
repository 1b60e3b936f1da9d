#include "host/fleet/request_line.h"

#include <algorithm>
#include <thread>

#include "base/backoff.h"
#include "base/utf8.h"
#include "codec/json/read.h"
#include "core/fleet/plan.h"
#include "core/settings/unsafe.h"
#include "host/update/update_file.h"
#include "io/api_client.h"
#include "io/clock.h"
#include "io/random_seed.h"
#include "service/admin/list_page.h"
#include "service/fleet/api.h"
#include "service/upgrade/upgrade_api.h"

namespace ph::host {
namespace {

Result<std::string> body_from(const std::string& socket, http::Request request, Duration timeout) {
  auto response = io::ask_api(socket, std::move(request), timeout);
  if (!response) return fail(kNoManager, response.error().to_string());
  if (response->status != 200) return fail(kNoManager, std::move(response->body));
  return std::move(response->body);
}

Result<boost::json::object> object_from(const std::string& socket, const std::string& path) {
  PH_ASSIGN(const std::string body, body_from(socket, {.target = path}, 30s));
  boost::json::value parsed = parse_json(body);
  if (!parsed.is_object()) return fail(kNoManager, "the node has sent no document for " + path);
  return std::move(parsed.get_object());
}

/// A former manager may be gone for good, so its absence is no fault of a plan.
void ignore_former_managers(const std::string& socket, fleet::Health& health) {
  const auto state = object_from(socket, fleet::kTakeoverPath);
  if (!state) return;
  for (const std::string& name : text_list(*state, "former_upstreams")) {
    std::erase_if(health.targets, [&](const fleet::Health::Target& target) { return target.name == name; });
    std::erase_if(health.alarms, [&](const fleet::Health::Fault& alarm) { return alarm.about.ends_with(" " + name); });
  }
}

fleet::Health::Target health_of_target(const boost::json::object& upstream, const boost::json::object& status) {
  fleet::Health::Target out{.name = text_field(upstream, "name")};
  for_each_object(upstream, "receivers", [&](const boost::json::object& receiver) {
    out.addresses.push_back(text_field(receiver, "address"));
    out.connected |= text_field(receiver, "state") == "ready";
    out.paused |= !text_field(receiver, "pause_reason").empty();
    if (const std::string error = text_field(receiver, "last_error"); !error.empty())
      out.cause = out.addresses.back() + ": " + error;
  });
  for_each_object(status, "routes", [&](const boost::json::object& route) {
    if (text_field(route, "target") == out.name) out.routes.push_back(text_field(route, "route"));
  });
  std::ranges::sort(out.routes);
  return out;
}

/// Counts only clients with a session. A device whose password is refused also has a connection for a moment.
Result<std::vector<fleet::Health::Listener>> health_of_listeners(const std::string& socket) {
  PH_ASSIGN(const std::string body, body_from(socket, {.target = "/api/v5/listeners"}, 30s));
  std::vector<fleet::Health::Listener> out;
  for_each_object({{"data", parse_json(body)}}, "data", [&](const boost::json::object& row) {
    // The local socket is for the operator's own commands.
    if (std::string bind = text_field(row, "bind"); !bind.contains('/'))
      out.push_back({text_field(row, "name"), text_field(row, "type"), std::move(bind)});
  });
  if (out.empty()) return out;
  PH_ASSIGN(const boost::json::object clients,
            object_from(socket, "/api/v5/clients?conn_state=connected&fields=listener,connected_at&limit=" +
                                    std::to_string(admin::kRowsMax)));
  for_each_object(clients, "data", [&](const boost::json::object& client) {
    const auto found = std::ranges::find(out, text_field(client, "listener"), &fleet::Health::Listener::name);
    if (found != out.end()) found->newest = std::max(found->newest, text_field(client, "connected_at"));
  });
  return out;
}

}  // namespace

Result<std::string> RequestLine::ask(const fleet::AgentRequest& request, Duration timeout) const {
  return body_from(socket, {.method = "POST", .target = std::string(fleet::kAgentPath), .body = peer::pack(request)},
                   timeout);
}

Result<fleet::Orders> RequestLine::report(fleet::Progress progress, Duration timeout) const {
  std::ranges::replace(progress.detail, '\n', ' ');
  progress.detail.resize(beginning(progress.detail, fleet::Progress::kDetailMax).size());
  PH_ASSIGN(const std::string answer, ask({link::Ask::Kind::progress, peer::pack(progress)}, timeout));
  auto orders = peer::unpack<fleet::Orders>(answer);
  if (!orders) return fail(kNoManager, "the answer is damaged");
  return std::move(*orders);
}

Result<std::string> RequestLine::document(const std::string& digest) const {
  std::string out;
  if (digest.empty()) return out;
  for (size_t size = fleet::kDocumentPiece; size >= fleet::kDocumentPiece && out.size() <= fleet::kTemplateMax;) {
    PH_ASSIGN(const std::string piece,
              ask({link::Ask::Kind::document, peer::pack(fleet::PieceRequest{digest, out.size()})}));
    out += piece;
    size = piece.size();
  }
  if (update::sha256(out) != digest)
    return fail(fleet::kBadPlan, "the manager has sent another document than the plan names");
  return out;
}

Result<> RequestLine::await_manager(Duration limit) const {
  const Instant deadline = io::steady_now() + limit;
  const auto attempt = [&]() -> Result<> {
    for (const bool alone : {false, true})
      PH_TRY(ask({link::Ask::Kind::standing, peer::pack(fleet::StandingRequest{}), alone},
                 std::max<Duration>(deadline - io::steady_now(), 2s)));
    return {};
  };
  Random random(io::random_seed());
  for (unsigned failures = 1;; ++failures) {
    Result<> reached = attempt();
    if (reached || io::steady_now() >= deadline) return reached;
    std::this_thread::sleep_for(std::min(Backoff{100ms, 5s}.delay(failures, random), deadline - io::steady_now()));
  }
}

Result<fleet::Health> RequestLine::health() const {
  PH_ASSIGN(const boost::json::object status, object_from(socket, "/api/v5/status"));
  fleet::Health out;
  for_each_object(status, "upstreams",
                  [&](const boost::json::object& row) { out.targets.push_back(health_of_target(row, status)); });
  for_each_object(status, "alarms", [&](const boost::json::object& alarm) {
    // An update raises this alarm for a file that was just as unsafe before, so it is no reason to stop or go back.
    if (text_field(alarm, "code") == settings::kUnsafeAlarm) return;
    if (const std::string severity = text_field(alarm, "severity"); severity != "warning")
      out.alarms.push_back({text_field(alarm, "code"), text_field(alarm, "about"), severity == "critical"});
  });
  // A gateway has at least fleet.upstream. Without this check, a node that is starting would have no broken target.
  if (out.targets.empty() && out.alarms.empty()) return fail(kNoManager, "the node has not opened its upstreams");
  ignore_former_managers(socket, out);
  for_each_object(status, "inputs", [&](const boost::json::object& input) {
    out.inputs.push_back({text_field(input, "name"), number_field(input, "received")});
  });
  PH_ASSIGN(out.listeners, health_of_listeners(socket));
  return out;
}

Result<> RequestLine::await_targets(const fleet::Health& before, Instant deadline, const OnFault& on_fault) const {
  Instant asked_at = io::steady_now();
  for (Duration pause = 100ms;; pause = std::min<Duration>(2 * pause, 2s)) {
    const auto now = health();
    const std::string broken = now ? fleet::broken_target(before, *now) : now.error().detail;
    if (broken.empty()) return {};
    if (io::steady_now() >= deadline) return on_fault(broken) ? Result<>() : fail(kNoManager, broken);
    std::this_thread::sleep_for(pause);
    if (io::steady_now() - asked_at < 10s) continue;
    if (on_fault(broken)) return {};
    asked_at = io::steady_now();
  }
}

void RequestLine::await_clients(fleet::Health& before, Duration limit) const {
  // A sensor may connect only for a second now and then, so one look at each poll would miss it.
  for (const Instant end = io::steady_now() + limit;
       !fleet::deserted_listener(before).empty() && io::steady_now() < end; std::this_thread::sleep_for(500ms))
    if (auto listeners = health_of_listeners(socket))
      fleet::note_returned_clients(before, {.listeners = std::move(*listeners)});
}

void RequestLine::forget_left_clients(fleet::Health& before) const {
  std::this_thread::sleep_for(1s);  // the workers of the broker check their clients after the reload
  for (const fleet::Health::Listener& now :
       health_of_listeners(socket).value_or(std::vector<fleet::Health::Listener>()))
    for (fleet::Health::Listener& old : before.listeners)
      if (old.name == now.name && now.newest.empty()) old.newest.clear();
}

Result<std::vector<std::string>> RequestLine::connected_users(const std::set<std::string>& users) const {
  if (users.empty()) return {};
  PH_ASSIGN(const boost::json::object clients,
            object_from(socket, "/api/v5/clients?conn_state=connected&fields=username&limit=" +
                                    std::to_string(admin::kRowsMax)));
  std::set<std::string> found;
  for_each_object(clients, "data", [&](const boost::json::object& client) {
    if (std::string name = text_field(client, "username"); users.contains(name)) found.insert(std::move(name));
  });
  return std::vector(found.begin(), found.end());
}

Result<bool> RequestLine::can_finalize() const {
  PH_ASSIGN(const boost::json::object levels, object_from(socket, upgrade::kUpgradePath));
  bool out = false;
  for_each_object(levels, "data", [&](const boost::json::object& row) {
    out |= text_field(row, "level") != text_field(row, "program_level");
  });
  return out;
}

Result<> RequestLine::finalize() const {
  PH_TRY(body_from(socket, {.method = "POST", .target = upgrade::kFinalizePath}, 1min));
  return {};
}

}  // namespace ph::host
