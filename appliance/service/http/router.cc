#include "service/http/router.h"

#include <algorithm>
#include <optional>

#include "base/result.h"

namespace ph::http {
namespace {

/// Calls `each` with the segments of a path that begins with '/'. A '/' at the end adds none.
template <class Each>
void for_each_segment(ByteView path, Each each) {
  while (path.size() > 1) {
    path.remove_prefix(1);
    const size_t size = std::min(path.find('/'), path.size());
    each(path.substr(0, size));
    path.remove_prefix(size);
  }
}

std::vector<ByteView> segments_of(ByteView path) {
  std::vector<ByteView> out;
  for_each_segment(path, [&](ByteView segment) { out.push_back(segment); });
  return out;
}

bool is_variable(ByteView segment) {
  return segment.starts_with('{');
}

/// Returns the parameters if the path fits.
std::optional<Parameters> match_path(ByteView pattern, const std::vector<std::string>& path) {
  Parameters out;
  size_t at = 0;
  bool fits = true;
  for_each_segment(pattern, [&](ByteView segment) {
    fits = fits && at < path.size() && (is_variable(segment) ? !path[at].empty() : path[at] == segment);
    if (fits && is_variable(segment)) out.emplace_back(segment.substr(1, segment.size() - 2), path[at]);
    ++at;
  });
  return fits && at == path.size() ? std::optional(std::move(out)) : std::nullopt;
}

/// Orders routes so that the first one that matches applies.
bool is_more_specific(const Route& a, const Route& b) {
  return std::ranges::lexicographical_compare(segments_of(a.path), segments_of(b.path), {}, is_variable, is_variable);
}

/// Passes a whole response to a function.
class Collector final : public ResponseWriter {
 public:
  explicit Collector(std::function<void(Response)> respond) : respond_(std::move(respond)) {}
  void respond(Response response) override { respond_(std::move(response)); }
  void begin(Response) override {
    respond_(error_response(400, "BAD_REQUEST", "a stream is not forwarded; request it from its node"));
  }

 private:
  std::function<void(Response)> respond_;
};

}  // namespace

void Router::add(Route route) {
  PH_ASSERT(route.path.starts_with('/') && route.handler, "a route has a path and a handler");
  const auto same = [&](const Route& r) { return r.method == route.method && r.path == route.path; };
  PH_ASSERT(std::ranges::none_of(routes_, same), "two handlers for one route");
  routes_.insert(std::ranges::upper_bound(routes_, route, is_more_specific), std::move(route));
}

void Router::get(std::string path, Handler handler, RouteHelp help) {
  add({"GET", std::move(path), Role::viewer, std::move(handler), std::move(help)});
}

std::optional<Response> Route::refuse_query(const Query& query) const {
  for (const auto& [name, value] : query) {
    if (std::ranges::find(help.query, name, &Property::name) != help.query.end()) continue;
    if (name == "node" && forwardable()) continue;
    std::string known;
    for (const Property& parameter : help.query) known += " " + parameter.name;
    return error_response(
        400, "BAD_REQUEST",
        "the query has an unknown parameter; this path has" + (known.empty() ? " none" : ":" + known));
  }
  return std::nullopt;
}

Router::Match Router::find(ByteView method, ByteView path) const {
  Match out;
  std::vector<std::string> segments;
  bool decoded = path.starts_with('/');
  for_each_segment(path, [&](ByteView segment) {
    auto text = percent_decode(segment);
    decoded = decoded && text;
    segments.push_back(std::move(text).value_or(""));
  });
  if (!decoded) return out;
  const ByteView wanted = method == "HEAD" ? "GET" : method;
  for (const Route& route : routes_) {
    auto parameters = match_path(route.path, segments);
    if (!parameters) continue;
    if (route.method == wanted) return {&route, std::move(*parameters), {}};
    if (out.allow.find(route.method) == out.allow.npos) out.allow += (out.allow.empty() ? "" : ", ") + route.method;
  }
  return out;
}

Response Router::refusal(const Match& match) const {
  // A fallback with the status 404 is wrong for a path that exists.
  if (fallback_ && (match.allow.empty() || fallback_->status != 404)) return *fallback_;
  if (match.allow.empty()) return error_response(404, "NOT_FOUND", "no such path");
  Response response = error_response(405, "METHOD_NOT_ALLOWED", "this path has other methods: " + match.allow);
  response.fields.add("Allow", match.allow);
  return response;
}

void Router::dispatch(const Route& route, const ExchangePtr& exchange) const {
  if (dispatcher_ && route.forwardable()) return dispatcher_(route, exchange);
  route.handler(exchange);
}

void Router::handle(Request request, std::function<void(Response)> respond, Caller caller) const {
  Match match = find(request.method, path_of(request.target));
  if (!match.route) return respond(refusal(match));
  if (!match.route->admits(caller.role))
    return respond(error_response(403, "FORBIDDEN", "the role of this caller does not permit it"));
  auto query = Query::of_target(request.target);
  if (!query) return respond(error_response(400, "BAD_REQUEST", "the query cannot be decoded"));
  if (auto refused = match.route->refuse_query(*query)) return respond(std::move(*refused));
  Exchange::Parts parts{std::move(request), std::move(match.parameters), std::move(*query), std::move(caller)};
  match.route->handler(std::make_shared<Exchange>(std::move(parts), std::make_shared<Collector>(std::move(respond))));
}

}  // namespace ph::http
