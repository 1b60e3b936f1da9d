#include "store/access/credential_history.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::access {
namespace {

constexpr std::string_view kPlacePrefix = stored::prefix("credential_history");
constexpr Duration kWriteAgainAfter = std::chrono::seconds(5);

std::string place_key(const std::string& place) {
  return std::string(kPlacePrefix) + place;
}

}  // namespace

CredentialHistory::CredentialHistory(port::Loop& loop, table::TableStore& tables, std::function<void()> changed)
    : tables_(tables), retry_(loop.make_timer()) {
  read_rows();
  watch_ = tables_.watch(std::string(kPlacePrefix), [this, changed = std::move(changed)](const table::Keys&) {
    if (read_rows()) changed();
    write_next();  // a node that joins or leaves a cluster loses its rows
  });
}

bool CredentialHistory::read_rows() {
  const size_t before = places_.size();
  for (const auto& [key, row] : tables_.scan(kPlacePrefix)) places_.insert(key.substr(kPlacePrefix.size()));
  return places_.size() > before;
}

void CredentialHistory::add(const std::string& place) {
  if (places_.insert(place).second) write_next();
}

void CredentialHistory::write_next() {
  const auto missing = std::ranges::find_if(places_, [this](const auto& one) { return !tables_.find(place_key(one)); });
  if (writing_ || missing == places_.end()) return;
  if (const table::RowRange rows = tables_.scan(kPlacePrefix);
      std::cmp_greater_equal(std::distance(rows.begin(), rows.end()), kPlacesMax)) {
    log_error("credential_history_full", {{"place", *missing}});
    return;
  }
  if (!tables_.current()) return retry_->start(kWriteAgainAfter, [this] { write_next(); });
  writing_ = true;
  tables_.write(replace_row(tables_, place_key(*missing), std::string()),
                guarded(watch_, [this](const Result<>& written) {
                  writing_ = false;
                  retry_->start(written ? Duration() : kWriteAgainAfter, [this] { write_next(); });
                }));
}

}  // namespace ph::access
