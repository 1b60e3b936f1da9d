#include "core/settings/s3_upstream.h"

#include <algorithm>
#include <set>

#include "base/ascii.h"
#include "core/settings/at.h"
#include "core/settings/http_upstream.h"
#include "core/settings/key.h"
#include "core/settings/server_url.h"
#include "core/settings/upstream.h"

namespace ph::settings {
namespace {

constexpr size_t kS3NameMax = 255;

void check_s3_names(S3Upstream& s3, const At& at, Diagnostics& out) {
  if (!is_word(s3.bucket, "-._") || s3.bucket.size() > kS3NameMax || s3.bucket.starts_with('.'))
    out.error(at.place(at.has("bucket") ? "bucket" : "protocol"), "`bucket` must be the name of a bucket",
              "write only the name, such as \"events\"; a folder in it is the `prefix`");
  if (!is_word(s3.region, "-_")) out.error(at.place("region"), "`region` must be a name such as \"eu-central-1\"");
  if (s3.prefix.empty()) return;
  if (!s3.prefix.ends_with('/')) s3.prefix += '/';
  const std::string path = "/" + s3.prefix;
  if (!is_word(path, "-._=/") || path.contains("//") || path.contains("/.") || path.size() > kS3NameMax)
    out.error(at.place("prefix"), "`prefix` must be a relative path such as \"logs/fra\"",
              "use at most 250 letters, digits, '-', '.', '_' and '='; no folder begins with '.'");
}

void check_s3_addresses(Upstream& upstream, const At& at, Diagnostics& out) {
  S3Upstream& s3 = *upstream.s3;
  bool amazon = true;
  for (size_t i = 0; i < upstream.addresses.size(); ++i) {
    const auto url = parse_server_url(upstream.addresses[i].address, {"http", "https"});
    if (!url) continue;
    if (url->path != "/")
      out.error(at.item("addresses", i), "the address of an S3 server has no path", "set `bucket` and `prefix`");
    amazon = amazon && url->address.contains(".amazonaws.com:");
    const bool numeric = url->address.starts_with('[') || std::ranges::none_of(url->address, is_letter);
    if (numeric && !s3.path_style.value_or(true))
      out.error(at.place("path_style"), "`path_style = false` needs a host name in `addresses`");
  }
  // A wildcard certificate does not cover a bucket with a dot.
  if (!s3.path_style) s3.path_style = !amazon || s3.bucket.contains('.');
}

void check_s3_login(const Upstream& upstream, const At& at, Diagnostics& out) {
  const ServerLogin& login = upstream.login;
  if (!upstream.s3->credentials_file.empty()) {
    if (!login.username.empty() || !login.password.empty() || !login.token.empty())
      out.error(at.place("credentials_file"), "`credentials_file` excludes `username`, `password` and `token`");
  } else if (login.username.empty() || login.password.empty()) {
    out.error(at.place("protocol"), "`protocol = \"s3\"` needs credentials",
              "set `username` to the access key id and `password` to the secret key, or name a `credentials_file`");
  }
}

bool is_own_s3_header(const std::string& name) {
  static constexpr std::string_view kNames[] = {"authorization",
                                                "connection",
                                                "content-encoding",
                                                "content-length",
                                                "content-md5",
                                                "date",
                                                "expect",
                                                "host",
                                                "range",
                                                "transfer-encoding",
                                                "user-agent",
                                                "x-amz-content-sha256",
                                                "x-amz-date",
                                                "x-amz-sdk-checksum-algorithm",
                                                "x-amz-security-token",
                                                "x-amz-trailer"};
  static constexpr std::string_view kFamilies[] = {"if-", "x-amz-checksum-", "x-amz-copy-source",
                                                   "x-amz-meta-posthouse-"};
  return std::ranges::count(kNames, name) > 0 ||
         std::ranges::any_of(kFamilies, [&](std::string_view family) { return name.starts_with(family); });
}

void check_s3_headers(const std::vector<std::string>& headers, const At& at, Diagnostics& out) {
  std::set<std::string> seen;
  for (size_t i = 0; i < headers.size(); ++i) {
    const auto [name, value] = name_and_value(headers[i], ':');
    const Place place = at.item("headers", i);
    if (!is_word(name, "-_") || value.empty() || std::ranges::any_of(value, [](char c) { return c < ' ' || c > '~'; }))
      out.error(place, "`headers` must have ASCII texts like \"x-amz-server-side-encryption: AES256\"");
    else if (is_own_s3_header(ascii_lower(name)))
      out.error(place, "the node decides about the header " + in_quotes(name) + " itself");
    else if (!seen.insert(ascii_lower(name)).second)
      out.error(place, "the header " + in_quotes(name) + " is there twice");
    for (const char* word : {"{category}", "{site}", "{node}", "{batch}"})
      if (value.contains(word)) out.error(place, in_quotes(word) + " has no value in the headers of S3");
  }
}

Key<S3Upstream> layout_key() {
  Key<S3Upstream> key = choice<S3Upstream, bucket::Layout, bucket::Layout>(
      "layout", &S3Upstream::layout, {{"classic", bucket::Layout::classic}, {"sql", bucket::Layout::sql}},
      "Keys of new objects in a bucket; required for S3. sql: the folders posthouse_category= and posthouse_date=, "
      "which SQL engines read as partitions. classic: the folders category=, date= and writer=, which hide members of "
      "the events with these names. `posthouse events` reads both.");
  key.show = [show = std::move(key.show)](const S3Upstream& row) { return row.bucket.empty() ? "" : show(row); };
  return std::move(key).like("\"sql\"");
}

}  // namespace

std::vector<Key<S3Upstream>> s3_keys() {
  return {
      text("bucket", &S3Upstream::bucket, "Name of the S3 bucket, which must exist.").like("\"events\""),
      text("prefix", &S3Upstream::prefix, "Folder of all objects in the bucket.").like("\"logs/fra\""),
      text("region", &S3Upstream::region, "Region of the bucket, for the signatures of requests."),
      flag("path_style", &S3Upstream::path_style,
           "Name the bucket in the path instead of the host name. Default: true, except at amazonaws.com.")
          .like("true"),
      text("credentials_file", &S3Upstream::credentials_file,
           "File in the format of ~/.aws/credentials, which is read for each S3 request. Without it, username, "
           "password and token are the access key id, the secret key and the session token.")
          .like("\"/etc/posthouse/s3.credentials\""),
      layout_key(),
  };
}

void check_s3_upstream(Upstream& upstream, const At& at, Diagnostics& out) {
  if (!at.has("envelope")) upstream.envelope = true;
  if (!at.has("connections")) upstream.connections = 8;
  if (!at.has("batch_max")) (*upstream.http).batch_max = 16_MiB;
  if (!at.has("batch_interval")) (*upstream.http).batch_interval = 30s;
  if (upstream.compress == LinkCompress::automatic) upstream.compress = LinkCompress::zstd;
  // A new default would move the objects away from the folders that the policies of a bucket name.
  if (!at.has("layout"))
    out.unsafe(at.place("bucket"), "`layout` is missing, and \"classic\" hides members of the events in SQL",
               R"(write `layout = "sql"` for a new bucket, or `layout = "classic"` to keep the present keys)");
  check_s3_names(*upstream.s3, at, out);
  check_s3_addresses(upstream, at, out);
  check_s3_login(upstream, at, out);
  check_s3_headers(upstream.http->headers, at, out);
  check_event_fields(upstream, at, out);
}

}  // namespace ph::settings
