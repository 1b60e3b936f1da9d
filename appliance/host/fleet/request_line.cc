#include "host/fleet/request_line.h"

#include <algorithm>
#include <thread>

#include "base/backoff.h"
#include "base/utf8.h"
#include "codec/json/read.h"
#include "core/fleet/plan.h"
#include "host/update/update_file.h"
#include "io/api_client.h"
#include "io/clock.h"
#include "io/random_seed.h"
#include "service/fleet/api.h"

namespace ph::host {
namespace {

Result<std::string> body_from(const std::string& socket, http::Request request, Duration timeout) {
  auto response = io::ask_api(socket, std::move(request), timeout);
  if (!response) return fail(kNoManager, response.error().to_string());
  if (response->status != 200) return fail(kNoManager, std::move(response->body));
  return std::move(response->body);
}

}  // namespace

Result<std::string> RequestLine::ask(const fleet::AgentRequest& request, Duration timeout) const {
  return body_from(socket, {.method = "POST", .target = std::string(fleet::kAgentPath), .body = peer::pack(request)},
                   timeout);
}

Result<fleet::Orders> RequestLine::report(fleet::Progress progress) const {
  std::ranges::replace(progress.detail, '\n', ' ');
  progress.detail.resize(beginning(progress.detail, fleet::Progress::kDetailMax).size());
  PH_ASSIGN(const std::string answer, ask({link::Ask::Kind::progress, peer::pack(progress)}));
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

Result<std::vector<std::string>> RequestLine::critical_alarms() const {
  PH_ASSIGN(const std::string body, body_from(socket, {.target = "/api/v5/alarms"}, 30s));
  const boost::json::value list = parse_json(body);
  if (!list.is_object()) return fail(kNoManager, "the node has sent no list of alarms");
  std::vector<std::string> out;
  for_each_object(list.get_object(), "data", [&](const boost::json::object& alarm) {
    if (text_field(alarm, "severity") == "critical") out.push_back(text_field(alarm, "code"));
  });
  return out;
}

}  // namespace ph::host
