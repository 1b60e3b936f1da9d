#include "core/cluster/row_map.h"

#include <iterator>

#include "base/coding.h"

namespace ph::cluster {
namespace {

constexpr size_t kRowPageBytes = 1024;  // a search reads half of a page. A long row exceeds it
constexpr size_t kRowPageStep = 256;    // by which the memory of a page grows

ByteView bytes_in(const std::vector<char>& page) {
  return {page.data(), page.size()};
}

RowMap::Row read_row(Reader& in) {
  const ByteView key = in.sized();
  const ByteView value = in.sized();
  const uint64_t marks = in.varint();
  return {key, value, static_cast<uint32_t>(marks >> 1), (marks & 1) != 0};
}

/// The bytes of a row in its page. Without the row, both offsets are the place for it.
struct RowSpan {
  size_t begin = 0;
  size_t end = 0;
};

[[gnu::flatten]] RowSpan search_page(ByteView page, ByteView key) {
  for (Reader in(page); !in.at_end();) {
    const size_t begin = page.size() - in.rest().size();
    if (const int order = read_row(in).key.compare(key); order >= 0)
      return {begin, order == 0 ? page.size() - in.rest().size() : begin};
  }
  return {page.size(), page.size()};
}

/// Returns the offset of the last row that begins in the first half, or else of the second row; 0: there is one row.
size_t middle_of(ByteView page) {
  size_t out = 0;
  for (Reader in(page); !in.at_end(); read_row(in)) {
    const size_t begin = page.size() - in.rest().size();
    if (out != 0 && begin > page.size() / 2) break;
    out = begin;
  }
  return out;
}

void trim(std::vector<char>& page) {
  if (page.capacity() > page.size() + kRowPageStep) page.shrink_to_fit();
}

void replace_span(std::vector<char>& page, RowSpan span, ByteView bytes) {
  const size_t size = page.size() - (span.end - span.begin) + bytes.size();
  if (size > page.capacity()) page.reserve((size + kRowPageStep - 1) / kRowPageStep * kRowPageStep);
  const auto at =
      page.erase(page.begin() + static_cast<ptrdiff_t>(span.begin), page.begin() + static_cast<ptrdiff_t>(span.end));
  page.insert(at, bytes.begin(), bytes.end());
  trim(page);
}

}  // namespace

std::optional<RowMap::Row> RowMap::find(ByteView key) const {
  if (key > highest_) return std::nullopt;
  const ByteView page = bytes_in(std::prev(pages_.upper_bound(key))->second);
  const RowSpan span = search_page(page, key);
  if (span.begin == span.end) return std::nullopt;
  Reader in(page.substr(span.begin));
  return read_row(in);
}

void RowMap::visit_from(ByteView key, const std::function<bool(const Row&)>& visit) const {
  auto page = std::prev(pages_.upper_bound(key));
  for (size_t from = search_page(bytes_in(page->second), key).begin; page != pages_.end(); ++page, from = 0)
    for (Reader in(bytes_in(page->second).substr(from)); !in.at_end();)
      if (!visit(read_row(in))) return;
}

void RowMap::put(const Row& row) {
  encoded_.clear();
  put_sized(encoded_, row.key);
  put_sized(encoded_, row.value);
  put_varint(encoded_, uint64_t{row.copy} << 1 | (row.durable ? 1U : 0U));
  if (row.key > highest_) {
    highest_ = row.key;
    return append();
  }
  const auto page = std::prev(pages_.upper_bound(row.key));
  Page& bytes = page->second;
  const RowSpan span = search_page(bytes_in(bytes), row.key);
  if (span.begin == span.end) ++size_;
  replace_span(bytes, span, encoded_);
  if (bytes.size() > kRowPageBytes) split(page, middle_of(bytes_in(bytes)));
}

/// Adds `encoded_` as the last row. The last page gets its whole memory at once, because a copy fills it soon.
void RowMap::append() {
  Page* page = &pages_.rbegin()->second;
  if (page->size() + encoded_.size() > kRowPageBytes) {
    trim(*page);
    page = &pages_.emplace_hint(pages_.end(), highest_, Page())->second;
  }
  page->reserve(kRowPageBytes);
  page->insert(page->end(), encoded_.begin(), encoded_.end());
  ++size_;
}

void RowMap::split(Pages::iterator page, size_t offset) {
  if (offset == 0) return;
  const ByteView upper = bytes_in(page->second).substr(offset);
  pages_.emplace_hint(std::next(page), Reader(upper).sized(), Page(upper.begin(), upper.end()));
  page->second.resize(offset);
  page->second.shrink_to_fit();
}

void RowMap::erase(ByteView key) {
  const auto page = std::prev(pages_.upper_bound(key));
  const RowSpan span = search_page(bytes_in(page->second), key);
  if (span.begin == span.end) return;
  --size_;
  replace_span(page->second, span, {});
  if (page == pages_.begin()) return;
  Page& before = std::prev(page)->second;
  if (!page->second.empty() && before.size() + page->second.size() > kRowPageBytes * 3 / 4) return;
  replace_span(before, {before.size(), before.size()}, bytes_in(page->second));
  pages_.erase(page);
}

}  // namespace ph::cluster
