#include "core/security/device_login.h"

namespace ph::security {
namespace {

constexpr char kBeforeToken = '\t';

bool has_earlier_logins(const Policy& policy, ByteView name, WallTime now) {
  if (name.empty()) return false;
  const std::string banned = earlier_logins_of(name);
  const Ban* const ban = policy.bans().find({}, banned, now);
  return ban && ban->who == banned;
}

}  // namespace

std::string device_common_name(ByteView device, ByteView token) {
  return std::string(device) + kBeforeToken + std::string(token);
}

ByteView name_in_certificate(ByteView common_name) {
  return common_name.substr(0, common_name.find(kBeforeToken));
}

User certificate_user(ByteView token) {
  User out;
  out.hash.iterations = 1;
  out.hash.salt = token.empty() ? std::string("revoked") : "certificate " + std::string(token);
  out.hash.digest.assign(kDigestBytes, '\0');
  return out;
}

std::string earlier_logins_of(ByteView device) {
  return "earlier:" + std::string(device);
}

bool is_ended_login(const Policy& policy, const DeviceLogin& login, WallTime now) {
  const ByteView named = name_in_certificate(login.certificate);
  const bool of_device = named.size() < login.certificate.size();
  if (of_device) {
    const User* const user = policy.user(named);
    const ByteView token = login.certificate.substr(named.size() + 1);
    if (!user || token.empty() || user->hash != certificate_user(token).hash) return true;
  } else if (has_earlier_logins(policy, named, now)) {
    return true;
  }
  const bool present = login.by == DeviceLogin::By::password || (login.by == DeviceLogin::By::certificate && of_device);
  return !present && has_earlier_logins(policy, login.username, now);
}

}  // namespace ph::security
