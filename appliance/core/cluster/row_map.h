// RowMap: the rows of one node in the order of their keys. The rows lie side by side in pages, so a row needs about a
// tenth more than its bytes; a std::map of strings needs 130 to 160 bytes more. Pure.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"

namespace ph::cluster {

class RowMap {
 public:
  /// The views are valid until the next change of the map.
  struct Row {
    ByteView key;
    ByteView value;
    uint32_t copy = 0;  // NodeRows::copy when the row was last written
    bool durable = false;
  };

  size_t size() const { return size_; }
  size_t pages() const { return pages_.size(); }
  std::optional<Row> find(ByteView key) const;
  /// Visits the rows from a key on until `visit` returns false. `visit` must not change the map.
  void visit_from(ByteView key, const std::function<bool(const Row&)>& visit) const;

  /// Adds or replaces a row. The views of `row` may be those of the map.
  void put(const Row& row);
  void erase(ByteView key);

 private:
  using Page = std::vector<char>;
  using Pages = std::map<std::string, Page, std::less<>>;

  void append();
  void split(Pages::iterator page, size_t offset);

  Pages pages_{{std::string(), Page()}};  // by the lowest key that a page may have
  std::string highest_;  // no row has a higher key. A copy arrives in order, so its rows need no search
  std::string encoded_;  // buffer of put()
  size_t size_ = 0;
};

}  // namespace ph::cluster
