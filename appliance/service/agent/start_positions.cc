#include "service/agent/start_positions.h"

#include <algorithm>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "core/agent/line_encoding.h"
#include "core/agent/tree_rule.h"
#include "port/read_range.h"
#include "service/agent/ledger.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

constexpr std::string_view kSincePrefix = stored::prefix("agent_since");
constexpr int64_t kNsPerMs = 1'000'000;

}  // namespace

Result<> StartPositions::load() {
  if (!parts_.options.dir.empty()) PH_TRY(add_rule({.dir = parts_.options.dir}));
  for (const Tree& tree : parts_.options.directories) PH_TRY(add_rule(tree));
  if (rules_.empty()) return {};
  // If the directory was read without the setting, its unknown files were made while the agent was stopped.
  parts_.table.each([this](const Generation& g) {
    const auto rule = rules_.find(directory_of(g.settings.shown_path));
    if (rule != rules_.end() && is_tailed(parts_.options, g)) rule->second.skips_found = false;
  });
  return {};
}

Result<> StartPositions::add_rule(const Tree& tree) {
  Rule rule{.skips_found = tree.start_at.value_or(parts_.options.start_at) == StartAt::end,
            .ignore_older = tree.ignore_older ? tree.ignore_older : parts_.options.ignore_older,
            .encoding = tree.encoding};
  if (!rule.skips_found && !rule.ignore_older) return {};
  std::string key = std::string(kSincePrefix) + tree.dir;
  PH_ASSIGN(const auto stored, parts_.store.get(key));
  if (stored) {
    rule.skips_found = false;
    if (stored->size() == sizeof(int64_t))
      rule.since_ns = load_fixed<int64_t>(stored->data());
    else
      stored::skipping("agent_since", key);
  } else {
    rule.since_ns = to_unix_ms(parts_.loop.wall_now()) * kNsPerMs;
    std::string time;
    put_fixed<int64_t>(time, rule.since_ns);
    parts_.ledger.put(std::move(key), std::move(time));
  }
  rules_.emplace(tree.dir, rule);
  return {};
}

void StartPositions::end_first_scan() {
  for (auto& [directory, rule] : rules_) rule.skips_found = false;
}

const std::string& StartPositions::directory_of(const std::string& shown_path) const {
  const auto index = tree_of(parts_.options.directories, shown_path);
  return index ? parts_.options.directories[*index].dir : parts_.options.dir;
}

/// Returns null also in the mode spool, which would delete the skipped lines.
const StartPositions::Rule* StartPositions::rule_of(const FreshFile& file) const {
  const auto rule = rules_.find(directory_of(file.shown_path));
  if (rule == rules_.end()) return nullptr;
  const CategoryOptions* const options = category_options(parts_.options, file.source.category);
  return in_tree(file.directory) || (options ? options->tail : parts_.options.tails()) ? &rule->second : nullptr;
}

void StartPositions::found(const FreshFile& file) {
  if (const Rule* const rule = rule_of(file); rule && rule->skips_found && found_.size() < parts_.options.files_max)
    found_[{file.stat.device, file.stat.inode}] = {file.stat.modified_ns, file.stat.size};
}

uint64_t StartPositions::take(const FreshFile& file) {
  const Rule* const rule = rule_of(file);
  if (!rule) return 0;
  const port::FileStat& stat = file.stat;
  const auto at_first = found_.extract({stat.device, stat.inode});
  const bool as_found = at_first && at_first.mapped() == std::pair(stat.modified_ns, stat.size);
  const bool old = rule->ignore_older && stat.modified_ns < rule->since_ns &&
                   parts_.loop.wall_now() - from_unix_ms(stat.modified_ns / kNsPerMs) > *rule->ignore_older;
  if (!as_found && !old) return 0;
  const auto end = end_of_last_line(file, *rule);
  if (!end)
    log_warn("source_file_not_skipped",
             {{"path", source_path(parts_.options, file.directory, file.name)}, {"error", end.error().to_string()}});
  parts_.tail_stats.ignored_bytes += end.value_or(0);
  return end.value_or(0);
}

/// An unfinished line is not skipped, because a mask might not match its rest.
Result<uint64_t> StartPositions::end_of_last_line(const FreshFile& file, const Rule& rule) const {
  constexpr uint64_t kUsualLineMax = 512;
  const uint64_t size = file.stat.size;
  PH_ASSIGN(const auto opened, parts_.tree.open_file(file.directory, file.name));
  PH_ASSIGN(const std::string mark, port::read_range(*opened, 0, 3));
  const CategoryOptions* const options = category_options(parts_.options, file.source.category);
  const Encoding encoding = encoding_of(mark, rule.encoding.value_or(options ? options->encoding : Encoding::raw));
  for (const uint64_t window : {kUsualLineMax, parts_.options.line_max.value + sizeof(char16_t)}) {
    const uint64_t first = size - std::min(size, window);
    PH_ASSIGN(const std::string bytes, port::read_range(*opened, first, size - first));
    if (bytes.size() < size - first) return 0;  // it was truncated, so its content is new
    size_t whole = 0;
    while (const size_t line = line_size(ByteView(bytes).substr(whole), first + whole, encoding)) whole += line;
    if (whole > 0 || first == 0) return first + whole;
  }
  return size;  // inside of an oversize line
}

}  // namespace ph::agent
