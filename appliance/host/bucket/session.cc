#include "host/bucket/session.h"

#include <fmt/format.h>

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
    denied_ = response && s3::error_code(*response) == "AccessDenied";
    archived_ = response && s3::is_archived(*response);
    if (!response && response.error().code == http::client_errors::too_long)
      return fail(kResponseTooLong, path_of(call.key) + ": " + port::connection_cause(response.error()) +
                                        (call.fields.contains("range") ? ", so the server ignores Range" : ""));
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

Result<std::optional<http::Response>> Session::get(const std::string& key, size_t bytes_max,
                                                   std::optional<uint64_t> from) {
  s3::Call call{.key = key, .response_max = bytes_max};
  if (from) call.fields.emplace("range", fmt::format("bytes={}-{}", *from, *from + bytes_max - 1));
  PH_ASSIGN(http::Response response, ask(call));
  if (s3::error_code(response) == "NoSuchKey") return std::nullopt;
  if (response.status != (from ? 206 : 200) || response.fields.count("ETag") == 0) return refusal(response, key);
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

Result<> Session::list_pages(const std::string& folder, const std::string& after, size_t page_keys,
                             const std::function<bool(const s3::Listing&)>& visit) {
  constexpr size_t kPageBytesMax = 16UL << 20;
  constexpr size_t kKeyBytesMax = 1024;  // of S3; a longer one is not of a node
  const std::string prefix = client_.settings().prefix + folder;
  s3::Call call{.query = {{"list-type", "2"}, {"delimiter", "/"}, {"prefix", prefix}}, .response_max = kPageBytesMax};
  if (!after.empty()) call.query["start-after"] = prefix + after;
  if (page_keys > 0) call.query["max-keys"] = std::to_string(page_keys);
  const auto belongs = [&](const std::string& key) { return key.starts_with(prefix) && key.size() <= kKeyBytesMax; };
  for (size_t entries = 0; entries < kListedMax;) {
    PH_ASSIGN(const http::Response response, ask(call));
    const auto page = s3::parse_listing(response.body);
    if (response.status != 200 || !page) return refusal(response, folder);
    s3::Listing own{.next = page->next};
    for (const auto& [key, modified] : page->objects)
      if (belongs(key)) own.objects.push_back({key.substr(prefix.size()), modified});
    for (const std::string& name : page->folders)
      if (belongs(name)) own.folders.push_back(name.substr(prefix.size()));
    if (!visit(own) || page->next.empty()) return {};
    if (std::exchange(call.query["continuation-token"], page->next) == page->next) break;
    entries += 1 + page->objects.size() + page->folders.size();
  }
  return fail(kRequestFailed, path_of(folder) + ": the listing does not end");
}

Result<s3::Listing> Session::list(const std::string& folder, const std::string& after) {
  constexpr size_t kEntryBytes = 128;  // beside its texts
  s3::Listing out;
  size_t bytes = 0;
  PH_TRY(list_pages(folder, after, 0, [&](const s3::Listing& page) {
    for (const auto& object : page.objects)
      bytes += kEntryBytes + out.objects.emplace_back(object).key.size() + object.modified.size();
    for (const std::string& name : page.folders) bytes += kEntryBytes + out.folders.emplace_back(name).size();
    return bytes <= kListedBytesMax;
  }));
  if (bytes > kListedBytesMax) return fail(kResponseTooLong, path_of(folder) + ": the listing is too long");
  return out;
}

}  // namespace ph::bucket
