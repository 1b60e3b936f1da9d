// CategoryShares: counts the categories that each peer created on this node, so that one peer cannot use up
// receiver.categories_max. Owned by the intake, on the event plane's loop.
//
// A category counts for the peer that first sent it, until it is empty and has expired. On a route with a log, the
// files are created later than the category is counted; it then counts for kOnItsWay without files. Categories that are
// older than this count, or have another origin, belong to no peer.
//
// Store, q/<category>: the peer's certificate name, or its node id in hex on a link without TLS. There is at most one
// entry for each category of the files sink; others are removed at the start.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "port/keyed_store.h"
#include "port/loop.h"
#include "store/chunk/files_sink.h"

namespace ph::relay {

class CategoryShares {
 public:
  // interval of checks for removed files of a peer at its limit
  static constexpr Duration kLookAgain = std::chrono::seconds(5);
  // maximum time from the intake through a log into files
  static constexpr Duration kOnItsWay = std::chrono::minutes(10);
  static constexpr Duration kAlarmFor = std::chrono::minutes(10);  // after the last refusal

  /// `each`: maximum number of categories of one peer.
  CategoryShares(size_t each, chunk::FilesSink& sink, port::Loop& loop, port::KeyedStore& store)
      : each_(each), sink_(sink), loop_(loop), store_(store) {}
  /// Reads the store. Errors: of the store.
  Result<> load();

  /// Returns true if the peer may send the category. A new category then counts for the peer, and `entries` gets the
  /// record. `logged`: the event reaches the files through a log.
  bool take(const std::string& peer, const std::string& category, bool logged, port::WriteBatch& entries);
  /// Returns the peers with recently refused categories, comma-separated; empty: none.
  std::string refused() const;

 private:
  struct Share {
    std::map<std::string, Instant> categories;  // each with the time until which it counts without files
    Instant look_at{};                          // earliest time of the next check for removed files
    Instant refused_at{};                       // zero: never
  };
  void forget_gone(Share& share, port::WriteBatch& entries) const;

  const size_t each_;
  chunk::FilesSink& sink_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  std::map<std::string, Share> shares_;
};

}  // namespace ph::relay
