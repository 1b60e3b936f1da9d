#include "service/s3/client.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/json_text.h"
#include "base/printable.h"
#include "codec/http/url.h"
#include "codec/s3/documents.h"
#include "codec/s3/md5.h"
#include "core/http_output/answer.h"
#include "core/settings/http_upstream.h"
#include "core/settings/server_url.h"
#include "service/events/proxy.h"

namespace ph::s3 {
namespace {

constexpr Duration kKeepBucketConnection = 3s;  // servers close unused ones soon
constexpr auto kClockSkewMax = 15min;           // as at AWS

constexpr std::pair<ByteView, ByteView> kRemedies[] = {
    {"InvalidAccessKeyId", "check the access key id of the credentials"},
    {"SignatureDoesNotMatch", "check the secret key of the credentials"},
    {"ExpiredToken", "renew the credentials"},
    {"AccessDenied", "check the permissions, and whether the policy of the bucket demands `headers`"},
    {"NoSuchBucket", "create the bucket, or correct `bucket`"},
    {"AuthorizationHeaderMalformed", "check `region`"},
    {"PermanentRedirect", "check `addresses` and `region`"},
};

std::string encoded_path(ByteView path) {
  std::string out;
  for (const auto segment : std::views::split(path, '/'))
    out.append("/").append(http::percent_encode(ByteView(segment.begin(), segment.end())));
  return out.empty() ? "/" : out;
}

/// Proxies remove the usual port from the field Host, which would break the signature.
std::string host_field(const http::Destination& to) {
  const std::string address = http::without_zone(to.endpoint.to_string());
  return to.endpoint.port == (to.tls ? 443 : 80) ? address.substr(0, address.rfind(':')) : address;
}

/// Returns true if a configured header belongs into a request. Servers refuse a GET that asks for an encryption, and
/// need the key of the customer for each access to the content of an object.
bool header_applies(ByteView name, const Call& call) {
  // A consumer could not read its own position in an archive.
  if (name == "x-amz-storage-class" && call.key.starts_with("_consumers/")) return false;
  if (call.method == "PUT" || name == "x-amz-expected-bucket-owner" || name == "x-amz-request-payer") return true;
  if (name.starts_with("x-amz-server-side-encryption-customer-")) return !call.key.empty() && call.method != "DELETE";
  return !name.starts_with("x-amz-") && !name.starts_with("content-") && name != "cache-control" && name != "expires";
}

}  // namespace

Client::Client(const settings::Upstream& upstream, const std::shared_ptr<port::TlsContext>& tls, port::Loop& loop,
               port::Network& network, const port::Crypto& crypto, relay::ReadSecret read_secret)
    : settings_(*upstream.s3),
      login_(upstream.login),
      loop_(loop),
      crypto_(crypto),
      read_secret_(std::move(read_secret)),
      http_(loop, network) {
  for (const std::string& text : upstream.http->headers) {
    auto [field, value] = settings::name_and_value(text, ':');
    // The server checks the signature with one space for several.
    value.erase(std::unique(value.begin(), value.end(), [](char a, char b) { return a == ' ' && b == ' '; }),
                value.end());
    headers_.emplace(ascii_lower(field), std::move(value));
  }
  for (const settings::Address& address : upstream.addresses) {
    const auto url = settings::parse_server_url(address.address);
    const auto at = settings::parse_host_port(url ? url->address : "", false);
    PH_ASSERT(at.has_value(), "the settings have valid addresses");
    servers_.push_back({.endpoint = {*settings_.path_style ? at->host : settings_.bucket + "." + at->host, at->port},
                        .tls = url->tls() ? tls : nullptr,
                        .timeout = upstream.request_timeout,
                        .connect_timeout = upstream.connect_timeout,
                        .server_name = upstream.server_name,
                        .extend = true,
                        .keep = kKeepBucketConnection,
                        .proxy = relay::proxy_of(upstream),
                        .proves_path = [](const http::Response& response) {
                          return post::proves_path(post::Format::lines, response, true);
                        }});
  }
}

Result<Credentials> Client::credentials() const {
  if (const std::string& path = settings_.credentials_file; !path.empty()) {
    PH_ASSIGN(std::string file, read_secret_(path));
    const auto parsed = parse_credentials(std::move(file));
    return parsed ? parsed : fail(kBadCredentials, path + ": " + parsed.error().detail);
  }
  const auto secret = [this](const settings::Secret& from) -> Result<std::string> {
    return from.file.empty() ? from.text : read_secret_(from.file);
  };
  Credentials out{login_.username};
  PH_ASSIGN(out.secret, secret(login_.password));
  PH_ASSIGN(out.token, secret(login_.token));
  PH_TRY(check_credentials(out));
  return out;
}

void Client::add_headers(Call& call) const {
  for (const auto& [name, value] : headers_)
    if (header_applies(name, call)) call.fields[name] = value;
  // Object Lock demands a checksum. All servers know this one, while some refuse the newer x-amz-checksum fields.
  if (call.method == "PUT") call.fields["content-md5"] = security::base64_encode(md5(call.body.view()));
}

http::Request Client::signed_request(Call& call, const http::Destination& to, const Credentials& as) const {
  const auto hash = [this](ByteView bytes) { return to_hex(crypto_.digest(port::Hash::sha256, bytes)); };
  std::string time = to_rfc3339(loop_.wall_now(), 0);
  std::erase_if(time, [](char c) { return c == '-' || c == ':'; });
  const std::string& body_hash = call.fields["x-amz-content-sha256"] = hash(call.body.view());
  call.fields["host"] = host_field(to);
  call.fields["x-amz-date"] = time;
  if (!as.token.empty()) call.fields["x-amz-security-token"] = as.token;

  const std::string path = encoded_path((*settings_.path_style ? settings_.bucket + "/" : "") +
                                        (call.key.empty() ? "" : settings_.prefix + call.key));
  std::string query, lines, names;
  for (const auto& [name, value] : call.query)
    query += fmt::format("{}{}={}", query.empty() ? "" : "&", name, http::percent_encode(value));
  http::Request out{call.method, query.empty() ? path : path + "?" + query};
  for (const auto& [name, value] : call.fields) {
    out.fields.add(name, value);
    lines += fmt::format("{}:{}\n", name, value);
    names.append(names.empty() ? "" : ";").append(name);
  }
  const std::string canonical =
      fmt::format("{}\n{}\n{}\n{}\n{}\n{}", call.method, path, query, lines, names, body_hash);
  const std::string date = time.substr(0, 8), scope = fmt::format("{}/{}/s3/aws4_request", date, settings_.region);
  const std::string message = fmt::format("AWS4-HMAC-SHA256\n{}\n{}\n{}", time, scope, hash(canonical));
  std::string mac = "AWS4" + as.secret;
  for (const ByteView part : std::initializer_list<ByteView>{date, settings_.region, "s3", "aws4_request", message})
    mac = crypto_.hmac(port::Hash::sha256, mac, part);
  out.fields.add("Authorization", fmt::format("AWS4-HMAC-SHA256 Credential={}/{}, SignedHeaders={}, Signature={}",
                                              as.key_id, scope, names, to_hex(mac)));
  out.fields.add("User-Agent", "posthouse");
  return out;
}

Result<> Client::send(size_t server, Call call, http::Client::Done done) {
  const auto as = credentials();
  if (!as) return fail(kBadCredentials, as.error().detail);
  http::Destination to = servers_[server];
  to.response_max = call.response_max;
  add_headers(call);
  http::Request request = signed_request(call, to, *as);
  http_.send(to, std::move(request), std::move(call.body), std::move(done));
  return {};
}

std::string Client::explain(const http::Response& response) const {
  const std::string code = error_code(response);
  std::string out = fmt::format("bucket {}: HTTP {} ", settings_.bucket, response.status);
  if (code.empty())
    out.append(http::reason_phrase(response.status)).append(response.status < 500 ? ", but no answer of S3" : "");
  else
    append_printable(out, (code + ": " + element_text(response.body, "Message")).substr(0, 300));
  if (out.ends_with('.')) out.pop_back();
  for (const auto& [known, remedy] : kRemedies)
    if (code == known) out.append("; ").append(remedy);
  if (const std::string clock = clock_fault(response); !clock.empty()) out.append("; ").append(clock);
  return out;
}

std::string Client::clock_fault(const http::Response& response) const {
  const auto ahead = loop_.wall_now() - time_field(response, "Date").value_or(loop_.wall_now());
  if (std::chrono::abs(ahead) < kClockSkewMax) return {};
  return fmt::format("the clock of this machine is {} min {} that of the server",
                     (std::chrono::abs(ahead) + 30s) / 1min, ahead > 0s ? "ahead of" : "behind");
}

std::string error_code(const http::Response& response) {
  return response.status < 300 ? "" : element_text(response.body, "Code");
}

bool is_archived(const http::Response& response) {
  return error_code(response) == "InvalidObjectState";
}

std::optional<WallTime> time_field(const http::Response& response, ByteView name) {
  return post::parse_http_date(response.fields.single(name));
}

}  // namespace ph::s3
