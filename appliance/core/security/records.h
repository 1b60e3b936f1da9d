// Users, rules, bans and API keys in the node's store, under the prefix "x/". All integers are varints unless
// noted; "text" is a length and its bytes.
//
//   x/u/<name>               u8 version = 1; u8 flags (1: superuser); text password hash; text SCRAM secret (may be
//                            empty)
//   x/a/<id, 8 bytes BE>     u8 version = 1; u8 permission; u8 action; u8 conditions (1: user name, 2: client id, 4:
//   address);
//                            for each bit a text; number of topics; a text each, as written
//   x/b/<u8 kind><who>       u8 version = 1; text reason; text author; milliseconds at; milliseconds until + 1, or 0;
//                            text network to which it is limited (optional)
//   x/k/<name>               u8 version = 1; u8 role; text digest of the secret; text description; milliseconds of the
//                            creation; milliseconds of the end + 1, or 0. The role of a disabled key has the bit 0x80.
//                            Roles: 1 viewer, 2 administrator, 4 consumer. The record of a consumer ends with the
//                            number of its categories, and a text for each
//
// Records of a newer version and unreadable records are ignored: the reader keeps and reports them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "core/security/api_key.h"
#include "core/security/policy.h"

namespace ph::security {

extern const std::string_view kUserPrefix;
extern const std::string_view kRulePrefix;
extern const std::string_view kBanPrefix;
extern const std::string_view kApiKeyPrefix;

namespace errors {
inline constexpr ErrorCode newer_version{"security.newer_version"};
inline constexpr ErrorCode malformed{"security.malformed"};
}  // namespace errors

std::string user_key(std::string_view name);
std::string rule_key(uint64_t id);
std::string ban_key(BanBy by, std::string_view who);
std::string api_key_key(std::string_view name);
std::optional<uint64_t> rule_id(std::string_view key);

std::string encode(const User& user);
std::string encode(const Rule& rule);
std::string encode(const Ban& ban);
std::string encode(const ApiKey& key);
Result<User> decode_user(ByteView bytes);
Result<Rule> decode_rule(ByteView bytes);
Result<ApiKey> decode_api_key(ByteView bytes);
/// Kind and name are in the key.
Result<Ban> decode_ban(std::string_view key, ByteView bytes);

}  // namespace ph::security
