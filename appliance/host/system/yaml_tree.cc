#include "host/system/yaml_tree.h"

#include <fmt/core.h>
#include <yaml.h>

#include <algorithm>
#include <map>
#include <set>

#include "base/printable.h"

namespace ph::host {
namespace {

std::string yaml_string(const yaml_char_t* text) {
  return text ? reinterpret_cast<const char*>(text) : "";
}

class YamlBuilder {
 public:
  explicit YamlBuilder(std::string_view text) : text_(text) {
    PH_ASSERT(yaml_parser_initialize(&parser_), "memory for the YAML parser");
    yaml_parser_set_input_string(&parser_, reinterpret_cast<const unsigned char*>(text.data()), text.size());
    yaml_parser_set_encoding(&parser_, YAML_UTF8_ENCODING);
  }
  YamlBuilder(const YamlBuilder&) = delete;
  YamlBuilder& operator=(const YamlBuilder&) = delete;
  ~YamlBuilder() {
    yaml_event_delete(&event_);
    yaml_parser_delete(&parser_);
  }

  Result<YamlNode> document() {
    YamlNode out;
    PH_TRY(next());  // the start of the stream
    while (true) {
      PH_TRY(next());
      if (event_.type == YAML_STREAM_END_EVENT) return out;
      PH_TRY(next());
      PH_ASSIGN(YamlNode root, node(1));
      if (out && root) return invalid(root.place, "the file has a second document");
      if (root) out = std::move(root);
      PH_TRY(next());  // the end of the document
    }
  }

 private:
  TextPlace here() const { return {event_.start_mark.line + 1, event_.start_mark.column + 1}; }
  static std::unexpected<Error> invalid(TextPlace place, std::string_view text) {
    return fail(kInvalidDocument, place.with(text));
  }

  Result<> next() {
    yaml_event_delete(&event_);
    if (yaml_parser_parse(&parser_, &event_)) return {};
    TextPlace place{parser_.problem_mark.line + 1, parser_.problem_mark.column + 1};
    if (parser_.error == YAML_READER_ERROR) {  // these errors have only an offset
      const std::string_view before = text_.substr(0, parser_.problem_offset);
      place = {static_cast<size_t>(std::ranges::count(before, '\n')) + 1, before.size() - (before.rfind('\n') + 1) + 1};
    }
    std::string problem = parser_.problem ? parser_.problem : "invalid YAML";
    // An editor shows neither cause. The scanner notices a no-break space only in a later line.
    if (line(place.line).starts_with('\t')) problem += "; YAML is indented with spaces, not tabs";
    if (const size_t at = text_.find("\xC2\xA0"); at != text_.npos)
      problem += fmt::format("; line {} has a no-break space", std::ranges::count(text_.substr(0, at), '\n') + 1);
    return invalid(place, problem);
  }

  /// Returns the text from the first character of this line that is no space.
  std::string_view line(size_t number) const {
    std::string_view rest = text_;
    for (; number > 1 && rest.contains('\n'); --number) rest.remove_prefix(rest.find('\n') + 1);
    return rest.substr(std::min(rest.find_first_not_of(' '), rest.size()));
  }

  Result<> count_one(size_t bytes, size_t depth) {
    bytes_ += bytes;
    if (depth > kYamlDepthMax) return invalid(here(), fmt::format("more than {} levels", kYamlDepthMax));
    if (++nodes_ > kYamlNodesMax || bytes_ > kYamlBytesMax) return invalid(here(), "the document is too large");
    return {};
  }
  /// Counts a copy of the tree against the limits.
  Result<> count_copy(const YamlNode& tree, size_t depth) {
    PH_TRY(count_one(tree.text.size() + tree.key.size(), depth));
    for (const YamlNode& child : tree.children) PH_TRY(count_copy(child, depth + 1));
    return {};
  }

  /// Reads the node that begins with the present event.
  Result<YamlNode> node(size_t depth) {
    YamlNode out{.place = here()};
    if (event_.type == YAML_ALIAS_EVENT) {
      const auto found = anchors_.find(yaml_string(event_.data.alias.anchor));
      if (found == anchors_.end()) return invalid(here(), "the alias has no anchor");
      PH_TRY(count_copy(found->second, depth));
      return found->second;
    }
    std::string anchor;
    PH_TRY(count_one(event_.type == YAML_SCALAR_EVENT ? event_.data.scalar.length : 0, depth));
    if (event_.type == YAML_SCALAR_EVENT) {
      anchor = yaml_string(event_.data.scalar.anchor);
      out.text.assign(reinterpret_cast<const char*>(event_.data.scalar.value), event_.data.scalar.length);
      const bool null = out.text.empty() || out.text == "~" || out.text == "null" || out.text == "Null";
      if (null && event_.data.scalar.style == YAML_PLAIN_SCALAR_STYLE)
        out.text.clear();
      else
        out.kind = YamlNode::Kind::scalar;
    } else if (event_.type == YAML_SEQUENCE_START_EVENT) {
      anchor = yaml_string(event_.data.sequence_start.anchor);
      PH_TRY(read_list(out, depth));
    } else {
      anchor = yaml_string(event_.data.mapping_start.anchor);
      PH_TRY(read_map(out, depth));
    }
    if (!anchor.empty()) {
      PH_TRY(count_copy(out, depth));
      anchors_[anchor] = out;
    }
    return out;
  }

  Result<> read_list(YamlNode& out, size_t depth) {
    out.kind = YamlNode::Kind::list;
    while (true) {
      PH_TRY(next());
      if (event_.type == YAML_SEQUENCE_END_EVENT) return {};
      PH_ASSIGN(YamlNode item, node(depth + 1));
      out.children.push_back(std::move(item));
    }
  }

  Result<> read_map(YamlNode& out, size_t depth) {
    out.kind = YamlNode::Kind::map;
    std::set<std::string> keys;
    std::vector<YamlNode> merged;
    while (true) {
      PH_TRY(next());
      if (event_.type == YAML_MAPPING_END_EVENT) break;
      PH_ASSIGN(const YamlNode key, node(depth + 1));
      if (key.kind != YamlNode::Kind::scalar) return invalid(key.place, "a key must be text");
      if (!keys.insert(key.text).second) return invalid(key.place, "duplicate key " + excerpt(key.text));
      PH_TRY(next());
      PH_ASSIGN(YamlNode value, node(depth + 1));
      value.key = key.text;
      value.place = key.place;
      if (key.text != "<<")
        out.children.push_back(std::move(value));
      else if (value.kind == YamlNode::Kind::list)
        merged = std::move(value.children);
      else
        merged.push_back(std::move(value));
    }
    for (YamlNode& other : merged) {
      if (other.kind != YamlNode::Kind::map) return invalid(other.place, "`<<` needs a mapping");
      for (YamlNode& value : other.children)
        if (keys.insert(value.key).second) out.children.push_back(std::move(value));
    }
    return {};
  }

  std::string_view text_;
  yaml_parser_t parser_{};
  yaml_event_t event_{};
  std::map<std::string, YamlNode> anchors_;
  size_t nodes_ = 0;
  size_t bytes_ = 0;
};

}  // namespace

std::string TextPlace::with(std::string_view text) const {
  return fmt::format("{}:{}: {}", line, column, text);
}

const YamlNode& YamlNode::operator[](std::string_view name) const {
  static const YamlNode missing;
  if (kind != Kind::map) return missing;
  const auto found = std::ranges::find(children, name, &YamlNode::key);
  return found == children.end() ? missing : *found;
}

Result<YamlNode> parse_yaml(std::string_view text) {
  if (text.empty()) return YamlNode{};
  return YamlBuilder(text).document();
}

std::string excerpt(std::string_view text) {
  constexpr size_t kShownMax = 48;
  return "`" + printable(text.substr(0, kShownMax)) + (text.size() > kShownMax ? "...`" : "`");
}

}  // namespace ph::host
