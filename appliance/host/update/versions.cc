#include "host/update/versions.h"

#include <algorithm>
#include <boost/json.hpp>

#include "base/log.h"
#include "codec/json/read.h"
#include "io/clock.h"
#include "io/posix_files.h"
#include "port/read_range.h"
#include "service/admin/access_api.h"

namespace ph::update {
namespace {

namespace json = boost::json;

constexpr size_t kVersionsFileMax = 64UL * 1024;
constexpr VersionState kStates[] = {VersionState::installed, VersionState::good, VersionState::failed};

std::optional<VersionRecord> parse_record(const json::value& value) {
  const auto* object = value.if_object();
  if (!object) return std::nullopt;
  VersionRecord record{text_field(*object, "version"), text_field(*object, "root_hash"), VersionState::installed, 0,
                       text_field(*object, "changed_at")};
  const std::string state = text_field(*object, "state");
  const auto* known =
      std::find_if(std::begin(kStates), std::end(kStates), [&](auto s) { return to_string(s) == state; });
  if (known == std::end(kStates) || record.root_hash.empty()) return std::nullopt;
  record.state = *known;
  if (const json::value* starts = object->if_contains("starts"); starts && starts->is_int64())
    record.starts = static_cast<unsigned>(std::clamp<int64_t>(starts->get_int64(), 0, 1000));
  return record;
}

Result<std::string> read_versions(const std::string& path) {
  io::PosixFiles files;
  PH_ASSIGN(const auto file, files.open(path, port::OpenMode::read));
  return port::read_range(*file, 0, kVersionsFileMax);
}

}  // namespace

std::string_view to_string(VersionState state) {
  switch (state) {
    case VersionState::installed:
      return "installed";
    case VersionState::good:
      return "good";
    case VersionState::failed:
      return "failed";
  }
  return "";
}

Versions Versions::load(const std::string& directory) {
  Versions out;
  out.path_ = directory + "/versions.json";
  const auto text = read_versions(out.path_);
  if (!text) return out;
  const json::value value = parse_json(*text);
  const json::value* list = value.is_object() ? value.get_object().if_contains("versions") : nullptr;
  if (!list || !list->is_array()) {
    log_warn("versions_damaged", {{"file", out.path_}, {"effect", "the health gate runs again"}});
    return out;
  }
  out.rollback_to_ = text_field(value.get_object(), "rollback_to");
  for (const json::value& entry : list->get_array())
    if (auto record = parse_record(entry)) out.records_.push_back(std::move(*record));
  return out;
}

Result<> Versions::save() const {
  json::array list;
  for (const VersionRecord& r : records_)
    list.push_back({{"version", r.version},
                    {"root_hash", r.root_hash},
                    {"state", to_string(r.state)},
                    {"starts", r.starts},
                    {"changed_at", r.changed_at}});
  json::object document{{"schema", 1}, {"versions", std::move(list)}};
  if (!rollback_to_.empty()) document["rollback_to"] = rollback_to_;
  const std::string text = json::serialize(document) + "\n";
  io::PosixFiles files;
  const std::string fresh = path_ + ".new";
  PH_ASSIGN(const auto file, files.open(fresh, port::OpenMode::write_create));
  PH_TRY(file->truncate(0));
  PH_TRY(file->write_at(0, text));
  PH_TRY(file->sync());
  PH_TRY(files.rename(fresh, path_));
  return files.sync_directory(path_.substr(0, path_.rfind('/')));
}

const VersionRecord* Versions::find(std::string_view root_hash) const {
  const auto at =
      std::find_if(records_.begin(), records_.end(), [&](const auto& r) { return r.root_hash == root_hash; });
  return at == records_.end() ? nullptr : &*at;
}

bool Versions::is(std::string_view root_hash, VersionState state) const {
  const VersionRecord* record = find(root_hash);
  return record && record->state == state;
}

void Versions::set(const std::string& version, const std::string& root_hash, VersionState state, unsigned starts) {
  std::erase_if(records_, [&](const auto& r) { return r.root_hash == root_hash; });
  if (records_.size() >= kVersionsMax) records_.erase(records_.begin());
  records_.push_back({version, root_hash, state, starts, admin::rfc3339(io::wall_now())});
}

const VersionRecord* Versions::failed_update() const {
  return !records_.empty() && records_.back().state == VersionState::failed ? &records_.back() : nullptr;
}

}  // namespace ph::update
