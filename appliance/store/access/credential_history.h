// CredentialHistory: the places of a node that have ever checked credentials, such as a realm or an input.
//
// A broker without users ignores the password of a client that could also connect anonymously, and an input on loopback
// needs no token. If that depended on the present credentials alone, removing the last one would admit its holder and
// everybody else. So each place is remembered from its first credential on, as an empty row "checked/<place>" of the
// regular tables. All members of a cluster have these rows. They are no records, so they never prevent a join.
//
// Owned by the node's event loop. Bound: kPlacesMax rows; further places are logged, and remembered until the restart.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>

#include "port/loop.h"
#include "store/table/table_store.h"

namespace ph::access {

class CredentialHistory {
 public:
  static constexpr size_t kPlacesMax = 10'000;

  /// `changed` runs when another member has added a place.
  CredentialHistory(port::Loop& loop, table::TableStore& tables, std::function<void()> changed);

  /// Notes that the place has credentials now. A write that fails is repeated.
  void add(const std::string& place);
  bool contains(const std::string& place) const { return places_.contains(place); }

 private:
  /// Returns true if the tables have a new place.
  bool read_rows();
  void write_next();

  table::TableStore& tables_;
  std::set<std::string> places_;
  bool writing_ = false;
  std::unique_ptr<port::Timer> retry_;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::access
