#include "codec/event/passed_nodes.h"

#include <algorithm>

#include "base/hash.h"
#include "base/limits.h"
#include "codec/event/origin_name.h"

namespace ph::event {
namespace {

constexpr size_t kHopBytesMax = 255;
constexpr char kAnyName = '*';
static_assert(1 + kPassedNodesMax * NodeMark::kSize <= kHopBytesMax);

/// Returns 0 if the list has no marks.
size_t index_of_marks(const Block& block) {
  for (size_t i = 1; i < block.hops.size(); ++i)
    if (block.hops[i].starts_with('/')) return i;
  return 0;
}

bool begins_with_id(std::string_view marks, const NodeMark& node) {
  return marks.starts_with(node.text().substr(0, NodeMark::kIdSize));
}

enum class Marked : uint8_t { no, clone, yes };

Marked find_mark(const Block& block, const NodeMark& node) {
  Marked found = Marked::no;
  for (auto marks = marks_of(block); marks.size() >= NodeMark::kSize; marks.remove_prefix(NodeMark::kSize)) {
    if (!begins_with_id(marks, node)) continue;
    if (marks.starts_with(node.text()) || marks[NodeMark::kIdSize] == kAnyName) return Marked::yes;
    found = Marked::clone;
  }
  return found;
}

}  // namespace

NodeMark::NodeMark(const NodeId& id, std::string_view name) : id_(id) {
  const auto digit = [](uint64_t hash, size_t i) { return static_cast<char>('0' + (hash >> (6 * i) & 63)); };
  const uint64_t of_id = mix_bits(fnv1a(id.bytes())), of_name = mix_bits(fnv1a(name));
  for (size_t i = 0; i < kIdSize; ++i) text_[i] = digit(of_id, i);
  for (size_t i = kIdSize; i < kSize; ++i) text_[i] = name.empty() ? kAnyName : digit(of_name, i - kIdSize);
}

std::string_view marks_of(const Block& block) {
  const size_t index = index_of_marks(block);
  return index == 0 ? std::string_view() : std::string_view(block.hops[index]).substr(1);
}

bool has_passed(const Block& block, const NodeMark& node) {
  const Marked found = find_mark(block, node);
  return found == Marked::yes || (found == Marked::no && block.id.origin == node.id());
}

bool returns_from(const Block& block, const NodeId& node) {
  const std::string_view marks = marks_of(block);
  if (marks.empty()) return false;
  if (begins_with_id(marks, NodeMark(node))) return marks.size() > NodeMark::kSize;
  return block.id.origin == node &&
         find_mark(block, NodeMark(node)) == Marked::no;  // its first receiver has added no mark
}

bool entered_at_origin(const Block& block) {
  const NodeMark origin(block.id.origin);
  const std::string_view marks = marks_of(block);
  // A peer that sends a part of a mark would shift the later ones out of their places.
  if (marks.size() % NodeMark::kSize != 0 || !begins_with_id(marks, origin)) return false;
  for (size_t at = NodeMark::kSize; at < marks.size(); at += NodeMark::kSize)
    if (begins_with_id(marks.substr(at), origin)) return false;
  return true;
}

bool fits_origin_mark(const Block& block, std::string_view name) {
  const NodeMark origin(block.id.origin, name);
  std::string_view marks = marks_of(block);
  if (marks.size() % NodeMark::kSize != 0) return false;
  for (; !marks.empty(); marks.remove_suffix(NodeMark::kSize)) {
    const std::string_view last = marks.substr(marks.size() - NodeMark::kSize);
    if (begins_with_id(last, origin)) return last == origin.text();
  }
  return true;
}

void add_site(Block& block, std::string_view site) {
  const size_t size = block.hops.size();
  if (size >= limits::kHopsMax) return;
  if (size > 0 && block.hops[size > 1 && index_of_marks(block) == size - 1 ? size - 2 : size - 1] == site) return;
  block.hops.emplace_back(site.substr(0, kHopBytesMax));
}

Result<> add_node(Block& block, const NodeMark& node) {
  PH_ASSERT(!block.hops.empty(), "the site of the origin comes first");
  if (index_of_marks(block) == 0) {
    if (block.hops.size() == limits::kHopsMax) block.hops.pop_back();
    block.hops.emplace_back("/");
  }
  std::string& marks = block.hops[index_of_marks(block)];
  if (marks.size() + NodeMark::kSize > kHopBytesMax) return fail(errors::hop_limit, "too many nodes");
  marks.append(node.text());
  return {};
}

void keep_origin(Block& block) {
  const NodeMark origin(block.id.origin);
  // If the list is full, the mark of the sender fails next, and the event is rejected.
  if (find_mark(block, origin) == Marked::no) (void)add_node(block, origin);
}

std::vector<std::string> sites_of(const Block& block) {
  std::vector<std::string> sites = block.hops;
  if (const size_t index = index_of_marks(block)) sites.erase(sites.begin() + static_cast<std::ptrdiff_t>(index));
  return sites;
}

}  // namespace ph::event
