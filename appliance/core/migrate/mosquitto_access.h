// Users and access rules of Mosquitto. Pure.
//
// Password file: "user:hash" in each line; core/security/password.h has the hashes that can be imported.
//
// ACL file: `user NAME` begins the topics of a user, and `topic` lines before it belong to anonymous clients. `pattern`
// lines belong to all clients; %c and %u in them are client id and user name. "topic [read|write|readwrite|deny]
// FILTER". A client may use a topic if an own line allows it, else if a pattern does; `deny` lines come first in both
// groups.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "core/migrate/rule_list.h"
#include "core/migrate/toml_output.h"

namespace ph::migrate {

struct MosquittoUser {
  std::string name;
  std::string hash;
  std::string fault;  // why the hash cannot be imported; empty: it can
  bool disabled = false;
  std::string client_id{};  // if not empty, the only one that the user may have
};
/// Returns each name once. `keys`: the file has pre-shared keys in the place of hashes.
std::vector<MosquittoUser> read_mosquitto_passwords(std::string_view text, bool keys = false);

/// Filters by their permission.
struct MosquittoTopics {
  std::vector<std::string> deny, read, write, readwrite;
};

struct MosquittoAcl {
  std::vector<std::pair<std::string, MosquittoTopics>> users;  // "": anonymous clients
  MosquittoTopics patterns;
};
/// Errors: migrate.malformed with the line.
Result<MosquittoAcl> read_mosquitto_acl(std::string_view text);

/// Both return rules for no_match = "deny" and reads = "delivery".
ConvertedRules rules_for_config(const MosquittoAcl& acl);
ConvertedRules rules_for_api(const MosquittoAcl& acl);

}  // namespace ph::migrate
