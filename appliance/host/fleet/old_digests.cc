#include "host/fleet/old_digests.h"

#include <algorithm>
#include <map>
#include <sstream>
#include <string_view>
#include <utility>

#include "base/join.h"
#include "core/settings/secrets.h"
#include "core/settings/tree.h"
#include "host/update/update_file.h"

namespace ph::host {
namespace {

struct WrittenTable {
  std::string header;
  std::vector<std::string> lines{};

  /// Returns "route" for [[route]] and for [route.spool].
  std::string top() const {
    const size_t first = std::min(header.find_first_not_of('['), header.size());
    return header.substr(first, header.find_first_of(".]") - first);
  }
};

std::vector<WrittenTable> written_tables(const std::string& text) {
  std::vector<WrittenTable> out;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);)
    if (line.starts_with('['))
      out.push_back({line});
    else if (!line.empty() && !out.empty())
      out.back().lines.push_back(line);
  return out;
}

/// The lines with marks for their secrets, by header and line.
using MarkedLines = std::map<std::pair<std::string, std::string>, std::string>;

MarkedLines marked_lines(const std::string& text) {
  const auto plain = written_tables(settings::write_tree(settings::read_tree(text)));
  const auto marked = written_tables(settings::without_secrets(text));
  MarkedLines out;
  for (size_t table = 0; table < plain.size(); ++table)
    for (size_t line = 0; line < plain[table].lines.size(); ++line)
      out[{plain[table].header, plain[table].lines[line]}] = marked.at(table).lines.at(line);
  return out;
}

/// The input always had [node] and [api], even if the file has neither.
void add_empty_tables(std::vector<WrittenTable>& tables) {
  const auto lacks = [&](const char* header) { return std::ranges::count(tables, header, &WrittenTable::header) == 0; };
  const auto follows_api = [](const WrittenTable& table) {
    constexpr std::string_view kLater[] = {"log", "broker", "cluster", "fleet", "system"};
    return std::ranges::contains(kLater, table.top());
  };
  if (lacks("[node]")) tables.insert(tables.begin(), {"[node]"});
  if (lacks("[api]")) tables.insert(std::ranges::find_if(tables, follows_api), {"[api]"});
}

bool is_local_line(const std::string& header, const std::string& line) {
  if (header == "[node]") return line.starts_with("name = ") || line.starts_with("data_dir = ");
  return header == "[api]" && line.starts_with("socket = ");
}

std::string digest_of_tables(const std::vector<WrittenTable>& tables, const MarkedLines& marked) {
  std::vector<std::string> parts;
  for (const auto& [header, lines] : tables) {
    std::string& part = parts.emplace_back(header + "\n");
    for (const std::string& line : lines) {
      if (is_local_line(header, line)) continue;
      const auto found = marked.find({header, line});
      part += (found == marked.end() ? line : found->second) + "\n";
    }
  }
  return update::sha256(join_texts(parts, "\n"));
}

}  // namespace

bool has_old_digest(const std::string& text, const std::vector<std::string>& keep, const std::string& digest) {
  std::vector<WrittenTable> tables = written_tables(text);
  add_empty_tables(tables);
  std::erase_if(tables, [&keep](const WrittenTable& table) {
    const std::string top = table.top();
    return top == "fleet" || top == "tls" || std::ranges::contains(keep, top);
  });
  MarkedLines marked = marked_lines(text);
  if (digest_of_tables(tables, marked) == digest) return true;
  // Release 0.2.0 saw no secret in this key.
  std::erase_if(marked, [](const auto& each) { return each.second.starts_with("jwks_url = "); });
  return digest_of_tables(tables, marked) == digest;
}

}  // namespace ph::host
