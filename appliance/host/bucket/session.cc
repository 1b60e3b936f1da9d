#include "host/bucket/session.h"

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "io/text_file.h"
#include "io/tls/tls.h"

namespace ph::bucket {

Result<std::unique_ptr<Session>> Session::open(const settings::Upstream& upstream) {
  if (!upstream.tls.value_or(false)) return std::make_unique<Session>(upstream, nullptr);
  const settings::ServerLogin& login = upstream.login;
  PH_ASSIGN(const auto tls, io::make_tls_client({.ca_file = login.ca,
                                                 .certificate_file = login.cert,
                                                 .key_file = login.key,
                                                 .ca_may_have_others = login.ca == settings::kSystemAuthorities}));
  return std::make_unique<Session>(upstream, tls);
}

Session::Session(const settings::Upstream& upstream, const std::shared_ptr<port::TlsContext>& tls)
    : client_(upstream, tls, loop_, loop_, crypto_, io::read_secret) {}

std::string Session::path_of(const std::string& key) const {
  return client_.settings().bucket + "/" + client_.settings().prefix + key;
}

void Session::back_off(unsigned failures) {
  loop_.run_until([] { return false; }, Backoff{.max = 1s}.delay(failures, loop_.random()));
}

Result<http::Response> Session::ask(const s3::Call& call) {
  const size_t servers = client_.servers().size(), attempts = 4 + servers;
  // The loop does not run between requests. This turn ends a connection that has become too old meanwhile.
  if (loop_.exact_now() - answered_at_ > 1s) loop_.run_until([] { return false; }, 1ms);
  for (unsigned attempt = 1;; ++attempt) {
    std::optional<Result<http::Response>> outcome;
    PH_TRY(client_.send(server_, call, [&](Result<http::Response> got) { outcome = std::move(got); }));
    while (!outcome) loop_.run_until([&] { return outcome.has_value(); }, 1h);
    answered_at_ = loop_.exact_now();
    Result<http::Response>& response = *outcome;
    if (response && (attempt == attempts || (response->status < 500 && response->status != 429))) {
      server_time_ = s3::time_field(*response, "Date").value_or(loop_.wall_now());
      return std::move(response);
    }
    if (attempt == attempts)
      return fail(kRequestFailed,
                  client_.servers()[server_].endpoint.to_string() + ": " + port::connection_cause(response.error()));
    server_ = (server_ + 1) % servers;
    back_off(attempt);
  }
}

std::unexpected<Error> Session::refusal(const http::Response& response, const std::string& key) const {
  return fail(kRequestFailed, client_.settings().prefix + key + " in " + client_.explain(response));
}

Result<std::optional<http::Response>> Session::get(const std::string& key, size_t bytes_max) {
  PH_ASSIGN(http::Response response, ask({.key = key, .response_max = bytes_max}));
  if (s3::error_code(response) == "NoSuchKey") return std::nullopt;
  if (response.status != 200 || response.fields.count("ETag") == 0) return refusal(response, key);
  return std::optional(std::move(response));
}

Result<bool> Session::replace(const std::string& key, const std::string& etag, std::string body) {
  s3::Call call{.method = "PUT", .key = key, .body = Slice(std::move(body))};
  call.fields.emplace(etag.empty() ? "if-none-match" : "if-match", etag.empty() ? "*" : etag);
  PH_ASSIGN(const http::Response response, ask(call));
  if (response.status == 412 || response.status == 409 || s3::error_code(response) == "NoSuchKey") return false;
  if (response.status != 200) return refusal(response, key);
  return true;
}

Result<> Session::remove(const std::string& key) {
  PH_ASSIGN(const http::Response response, ask({.method = "DELETE", .key = key}));
  if (response.status >= 300) return refusal(response, key);
  return {};
}

Result<s3::Listing> Session::list(const std::string& folder, const std::string& after) {
  const std::string prefix = client_.settings().prefix + folder;
  s3::Call call{.query = {{"list-type", "2"}, {"delimiter", "/"}, {"prefix", prefix}}};
  if (!after.empty()) call.query["start-after"] = prefix + after;
  s3::Listing out;
  for (size_t pages = 0; pages + out.objects.size() + out.folders.size() < kListedMax; ++pages) {
    PH_ASSIGN(const http::Response response, ask(call));
    const auto page = s3::parse_listing(response.body);
    if (response.status != 200 || !page) return refusal(response, folder);
    for (const auto& [key, modified] : page->objects)
      if (key.starts_with(prefix)) out.objects.push_back({key.substr(prefix.size()), modified});
    for (const std::string& name : page->folders)
      if (name.starts_with(prefix)) out.folders.push_back(name.substr(prefix.size()));
    if (page->next.empty()) return out;
    if (std::exchange(call.query["continuation-token"], page->next) == page->next) break;
  }
  return fail(kRequestFailed, path_of(folder) + ": the listing does not end");
}

}  // namespace ph::bucket
