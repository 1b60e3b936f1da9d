#include "core/security/http_verdict.h"

#include <algorithm>

#include "codec/json/read.h"
#include "codec/mqtt/text.h"
#include "core/security/acl_claim.h"

namespace ph::security {
namespace {

namespace json = boost::json;

const HttpVerdict kBroken{HttpVerdict::Result::ignore, {}, false, true};

HttpVerdict parse_body(ByteView body) {
  const json::value v = parse_json(body);
  if (!v.is_object()) return kBroken;
  const json::object& o = v.get_object();
  HttpVerdict out;
  const json::value* result = o.if_contains("result");
  if (!result || !result->is_string()) return kBroken;
  if (result->get_string() == "allow")
    out.result = HttpVerdict::Result::allow;
  else if (result->get_string() == "deny")
    out.result = HttpVerdict::Result::deny;
  else
    out.broken = result->get_string() != "ignore";
  const json::value* superuser = o.if_contains("is_superuser");
  out.superuser = superuser && superuser->is_bool() && superuser->get_bool();
  if (const json::value* end = o.if_contains("expire_at"); end && !end->is_null()) {
    if (!end->is_int64()) return {HttpVerdict::Result::deny, {}, false, false};
    out.expires = std::clamp<int64_t>(end->get_int64(), 0, UINT32_MAX);
  }
  // Rules that cannot be read must not turn into none.
  if (const json::value* acl = o.if_contains("acl"); acl && !read_acl_claim(*acl, out.rules))
    return {HttpVerdict::Result::deny, {}, false, false};
  return out;
}

}  // namespace

HttpVerdict read_verdict(int status, ByteView body) {
  if (status == 204) return {HttpVerdict::Result::allow, {}, false, false};
  return status == 200 ? parse_body(body) : kBroken;
}

std::string AccessQuestion::key() const {
  std::string out;
  out += action == Action::publish ? 'p' : 's';
  out += static_cast<char>('0' + qos);
  out += retain ? 'r' : '-';
  return out.append(subject_of(topic));
}

std::string authorization_question(const Identity& who, const AccessQuestion& question) {
  json::object out{{"clientid", who.client_id},
                   {"action", question.action == Action::publish ? "publish" : "subscribe"},
                   {"topic", subject_of(question.topic)},
                   {"qos", question.qos}};
  if (who.username) out["username"] = *who.username;
  if (who.address) out["peerhost"] = who.address->to_string();
  if (question.action == Action::publish) out["retain"] = question.retain;
  return json::serialize(out);
}

std::string http_question(ByteView client_id, const std::optional<std::string>& username,
                          const std::optional<std::string>& password, ByteView address, ByteView certificate) {
  json::object out{{"clientid", client_id}, {"peerhost", address}};
  if (username) out["username"] = *username;
  // a password may be any bytes, but JSON only contains valid text
  if (password && mqtt::utf8_valid(*password)) out["password"] = *password;
  if (!certificate.empty()) out["cert_common_name"] = certificate;
  return json::serialize(out);
}

}  // namespace ph::security
