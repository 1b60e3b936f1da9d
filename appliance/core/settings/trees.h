// The tables [[agent.directory]], and the keys that they share with [[agent.category]].
#pragma once

#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/settings.h"

namespace ph::settings {

/// `Member` is an Encoding, or an optional one.
template <class Row, class Member>
Key<Row> encoding_key(Member Row::* member, std::string_view doc) {
  using enum ph::agent::Encoding;
  return choice<Row, Member, ph::agent::Encoding>(
      "encoding", member,
      {{"raw", raw}, {"utf-8", utf8}, {"utf-16", utf16le}, {"utf-16le", utf16le}, {"utf-16be", utf16be}}, doc);
}

/// `Member` is a LogFormat, or an optional one.
template <class Row, class Member>
Key<Row> log_format_key(Member Row::* member, std::string_view doc) {
  using enum ph::agent::LogFormat;
  return choice<Row, Member, ph::agent::LogFormat>("format", member,
                                                   {{"lines", lines}, {"cri", cri}, {"docker", docker}}, doc);
}

/// `Member` is a StartAt, or an optional one.
template <class Row, class Member>
Key<Row> start_at_key(Member Row::* member, std::string_view doc) {
  using ph::agent::StartAt;
  return choice<Row, Member, StartAt>("start_at", member, {{"beginning", StartAt::beginning}, {"end", StartAt::end}},
                                      doc);
}

template <class Row>
Key<Row> ignore_older_key(std::optional<Duration> Row::* member, std::string_view doc) {
  return duration("ignore_older", member, 1s, std::chrono::days(3650), doc).like("\"7d\"");
}

const Table<ph::agent::Tree>& tree_table();
/// Checks the trees, and the keys of [agent] that need `dir`. Requires settings.agent; `at` is its table.
void check_trees(Settings& settings, const At& at, Diagnostics& out);

}  // namespace ph::settings
