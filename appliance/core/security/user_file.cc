#include "core/security/user_file.h"

#include <algorithm>
#include <boost/json.hpp>
#include <set>

#include "base/ascii.h"
#include "base/csv.h"
#include "base/hex.h"
#include "base/printable.h"
#include "base/utf8.h"
#include "codec/json/read.h"

namespace ph::security {
namespace {

namespace json = boost::json;
using csv::Cells;

std::unexpected<Error> bad_user(std::string why) {
  return fail(errors::bad_file, std::move(why));
}

Result<PasswordHash> foreign_hash(const std::string& text, const std::string& salt) {
  using enum PasswordHash::Scheme;
  if (text.starts_with('$')) return parse_password_hash(text);
  PasswordHash out{text.size() == 40 ? salted_sha1 : text.size() == 64 ? salted_sha256 : salted_sha512, 0, salt, {}};
  const auto digest = from_hex(text);
  if (!digest || (out.scheme == salted_sha512 && text.size() != 2 * kDigestBytes))
    return bad_user("it begins with $7$, $6$ or $2 (bcrypt), or is SHA-1, SHA-256 or SHA-512 in hexadecimal");
  if (salt.size() > kSaltMax) return bad_user("the salt is longer than " + std::to_string(kSaltMax) + " bytes");
  out.digest = *digest;
  return out;
}

class UserList {
 public:
  /// `where`: such as "user 3"; may be empty.
  Result<> add(const std::string& where, Result<ImportedUser> read) {
    const auto refuse = [&](const std::string& why) { return bad_user(where.empty() ? why : where + ": " + why); };
    if (!read) return refuse(read.error().detail);
    if (!username_valid(read->name))
      return refuse("user_id needs 1 to 1024 bytes of UTF-8 without ':' and control characters");
    if (!names_.insert(read->name).second) return refuse("the user " + printable(read->name) + " is there already");
    if (users_.size() >= kUsersMax) return refuse("more than " + std::to_string(kUsersMax) + " users");
    users_.push_back(std::move(*read));
    return {};
  }
  std::vector<ImportedUser> take() { return std::move(users_); }

 private:
  std::set<std::string> names_;
  std::vector<ImportedUser> users_;
};

// --- CSV

Result<ImportedUser> user_of_row(const Cells& names, const Cells& cells) {
  json::object row;
  for (size_t i = 0; i < cells.size(); ++i) {
    if (cells[i].empty()) continue;
    if (i >= names.size() || names[i].empty())
      return bad_user("cell " + std::to_string(i + 1) + " has no column in the head");
    if (!row.emplace(names[i], cells[i]).second) return bad_user("the head has " + printable(names[i]) + " twice");
  }
  if (const auto flag = find_text(row, "is_superuser")) {
    const std::string word = ascii_lower(*flag);
    if (word == "true" || word == "1" || word == "false" || word == "0")
      row["is_superuser"] = word == "true" || word == "1";
  }
  return read_user_object(row);
}

Result<> read_csv(const csv::Head& head, UserList& into) {
  return csv::for_each_row(head, errors::bad_file,
                           [&](const Cells& cells) { return into.add({}, user_of_row(head.names, cells)); });
}

// --- JSON

Result<> read_json(ByteView text, UserList& into) {
  boost::system::error_code failed;
  json::parse_options options;
  options.allow_comments = options.allow_trailing_commas = true;
  json::stream_parser parser({}, options);
  const size_t used = parser.write(text, failed);
  if (!failed) parser.finish(failed);
  if (failed)
    return bad_user("line " + std::to_string(1 + std::ranges::count(text.substr(0, used), '\n')) +
                    ": no valid JSON: " + failed.message());
  const json::value document = parser.release();
  const json::value* list = &document;
  for (const char* name : {"users", "data"})
    if (const json::value* inner = document.is_object() ? document.get_object().if_contains(name) : nullptr)
      list = inner;
  if (!list->is_array()) return bad_user("the JSON must be an array of users");
  size_t number = 0;
  for (const json::value& each : list->get_array())
    PH_TRY(into.add("user " + std::to_string(++number),
                    each.is_object() ? read_user_object(each.get_object()) : bad_user("it is no object")));
  return {};
}

}  // namespace

Result<ImportedUser> read_user_object(const json::object& from) {
  const std::string unknown = unknown_member(
      from,
      {"user_id", "password", "password_hash", "salt", "is_superuser", "scram", "algorithm", "iterations", "origin",
       /* free text: */ "comment", "comments", "description", "note", "notes", "remark", "remarks"});
  if (!unknown.empty()) return bad_user("a user has no `" + printable(unknown) + "`");
  for (const char* name : {"user_id", "password", "password_hash", "salt"})
    if (from.contains(name) && !find_text(from, name) && !from.at(name).is_null())
      return bad_user(std::string(name) + " must be a text");
  ImportedUser out{find_text(from, "user_id").value_or(""), {}, find_text(from, "password")};
  const json::value* const superuser = from.if_contains("is_superuser");
  if (superuser && !superuser->is_bool()) return bad_user("is_superuser must be true or false");
  out.user.superuser = superuser && superuser->get_bool();
  const auto hash = find_text(from, "password_hash");
  if (out.password) {
    if (hash) return bad_user("password and password_hash exclude each other");
    if (out.password->empty() || out.password->size() > UINT16_MAX) return bad_user("a password has 1 to 65535 bytes");
    if (!is_utf8(*out.password)) return bad_user("the password is not UTF-8; save the file as \"CSV UTF-8\"");
    return out;
  }
  if (!hash) return bad_user("password or password_hash is missing");
  auto parsed = foreign_hash(*hash, find_text(from, "salt").value_or(""));
  if (!parsed) return bad_user("password_hash: " + parsed.error().detail);
  out.user.hash = std::move(*parsed);
  if (const auto scram = find_text(from, "scram")) {
    const auto secret = parse_scram_secret(*scram);
    if (!secret) return bad_user("scram cannot be read");
    out.user.scram = std::make_shared<const ScramSecret>(*secret);
  }
  return out;
}

Result<std::vector<ImportedUser>> parse_user_file(ByteView text) {
  UserList list;
  const ByteView begin = text.substr(std::min(text.find_first_not_of(" \t\r\n"), text.size()));
  auto entries = parse_password_file(text);
  if (entries) {
    for (auto& [name, hash] : *entries) PH_TRY(list.add(name, ImportedUser{name, {std::move(hash), {}, false}}));
  } else if (begin.starts_with('[') || begin.starts_with('{') || begin.starts_with("//") || begin.starts_with("/*")) {
    PH_TRY(read_json(text, list));
  } else if (const auto head = csv::find_head(text, "user_id", 2)) {
    PH_TRY(read_csv(*head, list));
  } else {
    return bad_user(entries.error().detail + (text.contains(':') ? "" : "; a CSV file needs a head with user_id"));
  }
  return list.take();
}

}  // namespace ph::security
