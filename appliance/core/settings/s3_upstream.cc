#include "core/settings/s3_upstream.h"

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
  };
}

void check_s3_upstream(Upstream& upstream, const At& at, Diagnostics& out) {
  if (!at.has("envelope")) upstream.envelope = true;
  if (!at.has("connections")) upstream.connections = 8;
  if (!at.has("batch_max")) (*upstream.http).batch_max = 16_MiB;
  if (!at.has("batch_interval")) (*upstream.http).batch_interval = 30s;
  if (upstream.compress == LinkCompress::automatic) upstream.compress = LinkCompress::zstd;
  check_s3_names(*upstream.s3, at, out);
  check_s3_addresses(upstream, at, out);
  check_s3_login(upstream, at, out);
  check_event_fields(upstream, at, out);
}

}  // namespace ph::settings
