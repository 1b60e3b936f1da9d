#include "service/admin/dead_letter_service.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>
#include <charconv>

#include "base/coding.h"
#include "base/hash.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/server_text.h"
#include "base/stored_records.h"
#include "codec/event/block.h"
#include "codec/json/read.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/json_text.h"
#include "service/admin/status.h"
#include "service/admin/text_table.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

constexpr std::string_view kMarkPrefix = stored::prefix("dead_letter_mark");
constexpr std::string_view kCounterPrefix = stored::prefix("dead_letter_counters");
constexpr size_t kListDefault = 100;

std::string mark_key(const std::string& route, const std::string& id) {
  return std::string(kMarkPrefix) + route + "/" + id;
}

DeadLetterCounters decode_counters(ByteView value) {
  Reader in(value);
  return read_metrics<DeadLetterCounters>(in);
}

std::string encode(const DeadLetterCounters& c) {
  std::string out;
  put_metrics(out, c);
  return out;
}

std::optional<DeadLetterService::Choice> parse_choice(const std::string& body) {
  const json::value parsed = parse_json(body);
  if (!parsed.is_object()) return std::nullopt;
  DeadLetterService::Choice out;
  for (const auto& item : parsed.get_object()) {
    if (item.key() == "route" && item.value().is_string()) {
      out.route = item.value().get_string();
    } else if (item.key() == "all" && item.value().is_bool()) {
      out.all = item.value().get_bool();
    } else if (item.key() == "ids" && item.value().is_array()) {
      for (const json::value& id : item.value().get_array()) {
        if (!id.is_string()) return std::nullopt;
        out.ids.emplace(id.get_string());
      }
    } else {
      return std::nullopt;
    }
  }
  if (out.all == !out.ids.empty()) return std::nullopt;
  return out;
}

bool chosen(const DeadLetterService::Choice& choice, const port::DeadLetter& letter) {
  return choice.all || choice.ids.contains(dead_letter::letter_id(letter));
}

Result<std::vector<std::string>> routes_of(port::Files& files, const std::string& directory, const std::string& route) {
  PH_ASSIGN(auto routes, dead_letter::routes_with_letters(files, directory));
  if (!route.empty()) std::erase_if(routes, [&](const std::string& r) { return r != route; });
  return routes;
}

/// Removes the words of the server, which can quote the event. Old letters also have a text before "HTTP ".
void hide_response_bodies(std::vector<dead_letter::Found>& letters) {
  for (dead_letter::Found& found : letters) {
    std::string& reason = found.letter.reason;
    reason = without_server_text(reason);
    reason.resize(std::min(reason.size(), reason.find(": ", reason.find("HTTP "))));
  }
}

constexpr Column<DeadLetterService::Done> kDoneColumns[] = {
    {"letters", "integer", "Dead letters that were retried or deleted.", PH_VALUE(row.letters)},
    {"events", "integer", "Their events.", PH_VALUE(row.events)},
    {"fresh", "integer", "Letters that are too young; try again in some seconds.", PH_VALUE(row.fresh)},
    {"no_target", "integer", "Letters whose target is not configured.", PH_VALUE(row.no_target)},
    {"failed", "integer", "Letters that are too long.", PH_VALUE(row.failed)},
};

struct ShownLetter {
  const port::DeadLetter& of;
  decltype(event::decode(of.block)) block = event::decode(of.block);
};

constexpr Column<ShownLetter> kLetterColumns[] = {
    {"id", "string", "", PH_VALUE(dead_letter::letter_id(row.of))},
    {"at_ms", "integer", "", PH_VALUE(to_unix_ms(row.of.at))},
    {"route", "string", "", PH_VALUE(row.of.route)},
    {"target", "string", "", PH_VALUE(row.of.target)},
    {"category", "string", "", PH_VALUE(row.of.category)},
    {"topic", "string", "", PH_VALUE(row.block ? row.block->topic : std::string())},
    {"reason", "string", "", PH_VALUE(row.of.reason)},
    {"events", "integer", "", PH_VALUE(row.block ? row.block->events : 0)},
    {"bytes", "integer", "", PH_VALUE(row.of.block.size())},
    {"stream", "string", "", PH_VALUE(fmt::format("{:016x}", row.of.stream.value))},
    {"first", "integer", "", PH_VALUE(row.of.first)},
    {"last", "integer", "", PH_VALUE(row.of.last)},
};

/// A letter of a newer version has only its place.
constexpr Column<dead_letter::Found> kFoundColumns[] = {
    {"", "optional object", "", PH_VALUE_IF(!row.newer_version, row_json(kLetterColumns, {row.letter})),
     [] { return fields_of(kLetterColumns); }},
    {"file", "optional string", "", PH_VALUE_IF(row.newer_version, row.file)},
    {"offset", "optional integer", "", PH_VALUE_IF(row.newer_version, row.offset)},
    {"newer_version", "optional boolean", "", PH_VALUE_IF(row.newer_version, true)},
};

struct LetterList {
  const std::vector<dead_letter::Found>& letters;
  bool more;
  uint64_t stray_bytes;
};

constexpr Column<LetterList> kLetterMetaColumns[] = {
    {"count", "integer", "", PH_VALUE(row.letters.size())},
    {"hasnext", "boolean", "", PH_VALUE(row.more)},
    {"stray_bytes", "integer", "", PH_VALUE(row.stray_bytes)},
};

constexpr Column<LetterList> kLetterListColumns[] = {
    {"data", "array", "Dead letters.", PH_UNLISTED(kFoundColumns, row.letters)},
    {"meta", "object", "count, hasnext and stray_bytes.", PH_UNLISTED(kLetterMetaColumns, row)},
};

}  // namespace

std::string retry_log_name(std::string_view route, std::string_view target) {
  return fmt::format("{}~{:016x}", route, fnv1a(target));
}

/// One operation: batches of letters until there are no more.
struct DeadLetterService::Work {
  Action action;
  Choice choice;
  std::function<void(const Result<Done>&)> done;
  Done sum;
  std::set<std::string> seen;  // ids that stay, or are done: not looked at again
  // this batch
  std::vector<port::DeadLetter> letters;
  Result<> outcome;
  std::vector<commit::Participant*> needs;
  std::map<std::string, std::set<std::string>> gone;  // by route: ids to be cleared away
  std::map<std::string, DeadLetterCounters> counted;
  bool more = false;
};

DeadLetterService::DeadLetterService(Parts parts) : parts_(std::move(parts)) {}

DeadLetterService::~DeadLetterService() {
  *alive_ = false;
}

void DeadLetterService::add_routes(http::Router& router) {
  const std::string path(kDeadLettersPath);
  const auto add = [&](std::string_view verb, Action action, std::string summary) {
    router.add({"POST",
                path + std::string(verb),
                http::Role::administrator,
                [this, action](const http::ExchangePtr& e) { perform(action, e); },
                {.summary = std::move(summary),
                 .body = {{"route", "string", "Only of this route."},
                          {"ids", "array", "Ids of dead letters."},
                          {"all", "boolean", "All dead letters instead of `ids`."}},
                 .response = fields_of(kDoneColumns)}});
  };
  router.get(path, [this](const http::ExchangePtr& e) { list(e); },
             {.summary = "Lists dead letters.",
              .query = {{"route", "string", "Only of this route."}, {"limit", "integer", "Maximum number of rows."}},
              .response = fields_of(kLetterListColumns)});
  add("/retry", Action::retry, "Sends dead letters again.");
  add("/drop", Action::drop, "Deletes dead letters.");
}

void DeadLetterService::perform(Action action, const http::ExchangePtr& exchange) {
  auto choice = parse_choice(exchange->body());
  if (!choice)
    return refuse_request(exchange, R"({"route": R, "ids": [...]} or {"route": R, "all": true} is expected)");
  if (busy_) return exchange->respond(409, error_json("BUSY", "dead letters are being retried or dropped already"));
  perform(action, std::move(*choice), [exchange](const Result<Done>& done) {
    if (done)
      exchange->respond(200, done_json(*done));
    else
      exchange->respond(500, error_json("FAILED", done.error().to_string()));
  });
}

void DeadLetterService::list(const http::ExchangePtr& exchange) {
  size_t limit = kListDefault;
  if (const std::string* asked = exchange->query().find("limit"))
    std::from_chars(asked->data(), asked->data() + asked->size(), limit);
  limit = std::clamp<size_t>(limit, 1, kBatchLetters);
  const std::string* const one = exchange->query().find("route");
  const std::string route = one ? *one : "";
  struct Listed {
    std::vector<dead_letter::Found> letters;
    uint64_t stray = 0;
    bool more = false;
    Result<> outcome;
  };
  auto listed = std::make_shared<Listed>();
  auto job = [listed, route, limit, &files = parts_.files, directory = parts_.directory]() -> Result<> {
    PH_ASSIGN(auto routes, routes_of(files, directory, route));
    size_t bytes = 0;
    for (const std::string& r : routes) {
      if (listed->more) break;
      PH_ASSIGN(uint64_t stray, dead_letter::for_each_letter(files, directory, r, [&](const dead_letter::Found& found) {
                  listed->more = listed->letters.size() == limit || bytes >= kBatchBytes;
                  if (listed->more) return false;
                  bytes += found.letter.block.size();
                  listed->letters.push_back(found);
                  return true;
                }));
      listed->stray += stray;
    }
    return {};
  };
  parts_.disk.run([listed, job] { listed->outcome = job(); },
                  [listed, exchange] {
                    if (exchange->caller().role < http::Role::administrator) hide_response_bodies(listed->letters);
                    if (listed->outcome)
                      exchange->respond(200, letters_json(listed->letters, listed->more, listed->stray));
                    else
                      exchange->respond(500, error_json("FAILED", listed->outcome.error().to_string()));
                  });
}

void DeadLetterService::perform(Action action, Choice choice, std::function<void(const Result<Done>&)> done) {
  PH_ASSERT(!busy_, "one operation at a time");
  busy_ = true;
  auto work = std::make_shared<Work>();
  work->action = action;
  work->choice = std::move(choice);
  work->done = std::move(done);
  gather(work);
}

void DeadLetterService::gather(const std::shared_ptr<Work>& work) {
  work->letters.clear();
  work->needs.clear();
  work->gone.clear();
  work->counted.clear();
  work->more = false;
  auto job = [work, &files = parts_.files, directory = parts_.directory]() -> Result<> {
    PH_ASSIGN(auto routes, routes_of(files, directory, work->choice.route));
    size_t bytes = 0;
    std::set<std::string> picked;  // a crash can have left a letter in two files
    const auto has_all = [&] {
      return !work->choice.all && work->seen.size() + picked.size() == work->choice.ids.size();
    };
    for (const std::string& r : routes) {
      if (work->more || has_all()) break;
      PH_TRY(dead_letter::for_each_letter(files, directory, r, [&](const dead_letter::Found& found) {
        if (found.newer_version || !chosen(work->choice, found.letter)) return true;
        const std::string id = dead_letter::letter_id(found.letter);
        if (work->seen.contains(id) || picked.contains(id)) return true;
        work->more = work->letters.size() == kBatchLetters || bytes >= kBatchBytes;
        if (work->more) return false;
        port::DeadLetter letter = found.letter;
        letter.block = Slice(std::string(letter.block.view()));  // not the whole file's bytes
        bytes += letter.block.size();
        work->letters.push_back(std::move(letter));
        picked.insert(id);
        return !has_all();
      }));
    }
    return {};
  };
  parts_.disk.run([work, job] { work->outcome = job(); },
                  [this, alive = alive_, work] {
                    if (!*alive) return;
                    if (!work->outcome) return finish(work, work->outcome);
                    commit(work);
                  });
}

/// False: it stays.
bool DeadLetterService::take(Work& work, const port::DeadLetter& letter, port::WriteBatch& entries) {
  const std::string id = dead_letter::letter_id(letter);
  work.seen.insert(id);
  const std::string key = mark_key(letter.route, id);
  auto mark = parts_.store.get(key);
  if (mark && *mark) {  // done before a crash: only the file still has it
    work.gone[letter.route].insert(id);
    return true;
  }
  const WallTime now = parts_.loop.wall_now();
  if (letter.at <= now && now - letter.at < std::chrono::duration_cast<std::chrono::milliseconds>(kFresh)) {
    ++work.sum.fresh;
    return false;
  }
  auto block = event::decode(letter.block);
  uint64_t events = block ? block->events : 0, filtered = 0;
  if (work.action == Action::retry) {
    spool::SegmentLog* log = parts_.log_of(letter.route, letter.target);
    std::vector<std::pair<Slice, uint64_t>> records{{letter.block, events}};
    if (intake::BlockGate* const gate = log && block ? parts_.gate_of(letter.route) : nullptr) {
      const intake::BlockGate::Passed passed = gate->pass_again(*block);
      records.clear();
      for (const event::Block& part : passed.blocks) records.emplace_back(Slice(event::encode(part)), part.events);
      filtered = passed.counts.dropped;
      events -= filtered;
    }
    const auto too_long = [](const auto& record) { return record.first.size() > limits::kRecordMax; };
    if (!log || !block || std::ranges::any_of(records, too_long)) {
      ++(log ? work.sum.failed : work.sum.no_target);
      return false;
    }
    for (const auto& [record, count] : records) log->append(record, count, now);
    if (std::find(work.needs.begin(), work.needs.end(), log) == work.needs.end()) work.needs.push_back(log);
  }
  entries.put(key, std::string{'\x01', static_cast<char>(work.action)});
  work.gone[letter.route].insert(id);
  DeadLetterCounters& c = work.counted[letter.route];
  ++(work.action == Action::retry ? c.retried : c.dropped);
  c.dropped_events += filtered;
  (work.action == Action::retry ? c.retried_events : c.dropped_events) += events;
  ++work.sum.letters;
  work.sum.events += events;
  return true;
}

void DeadLetterService::commit(const std::shared_ptr<Work>& work) {
  port::WriteBatch entries;
  for (const port::DeadLetter& letter : work->letters) take(*work, letter, entries);
  for (const auto& [route, more] : work->counted) {
    const std::string key = std::string(kCounterPrefix) + route;
    auto stored = parts_.store.get(key);
    if (!stored) return finish(work, std::unexpected(stored.error()));
    DeadLetterCounters sum = *stored ? decode_counters(**stored) : DeadLetterCounters{};
    add_metrics(sum, more);
    entries.put(key, encode(sum));
  }
  if (work->gone.empty()) return work->more ? gather(work) : finish(work, {});
  parts_.committer.request(work->needs, std::move(entries), [this, alive = alive_, work](const Result<>& outcome) {
    if (!*alive) return;
    if (!outcome) return finish(work, outcome);
    clear_away(work);
  });
}

void DeadLetterService::clear_away(const std::shared_ptr<Work>& work) {
  parts_.disk.run(
      [work, &letters = parts_.letters, &store = parts_.store] {
        port::WriteBatch marks;
        for (const auto& [route, ids] : work->gone) {
          work->outcome = letters.forget(route, ids);
          if (!work->outcome) return;  // the marks stay: the next operation clears these away
          for (const std::string& id : ids) marks.remove(mark_key(route, id));
        }
        work->outcome = store.write(marks, false);
      },
      [this, alive = alive_, work] {
        if (!*alive) return;
        if (!work->outcome || !work->more) return finish(work, work->outcome);
        gather(work);
      });
}

void DeadLetterService::finish(const std::shared_ptr<Work>& work, Result<> outcome) {
  busy_ = false;
  if (work->sum.letters > 0)
    log_warn(work->action == Action::retry ? "dead_letters_retried" : "dead_letters_dropped_by_hand",
             {{"letters", work->sum.letters}, {"events", work->sum.events}});
  if (outcome)
    work->done(work->sum);
  else
    work->done(std::unexpected(outcome.error()));
}

std::map<std::string, DeadLetterCounters> DeadLetterService::counters() const {
  std::map<std::string, DeadLetterCounters> out;
  auto scanned = parts_.store.scan(kCounterPrefix, [&](ByteView key, ByteView value) {
    out[std::string(key.substr(kCounterPrefix.size()))] = decode_counters(value);
    return true;
  });
  if (!scanned) log_error("dead_letter_counters_unreadable", {{"error", scanned.error().to_string()}});
  return out;
}

std::string done_json(const DeadLetterService::Done& d) {
  return row_text(kDoneColumns, d);
}

Result<DeadLetterService::Done> parse_done(std::string_view document) {
  boost::system::error_code ec;
  const json::value parsed = json::parse(document, ec);
  if (ec || !parsed.is_object()) return fail(errors::malformed, "the daemon's answer is not a JSON object");
  DeadLetterService::Done d;
  const std::pair<const char*, uint64_t*> parts[] = {{"letters", &d.letters},
                                                     {"events", &d.events},
                                                     {"fresh", &d.fresh},
                                                     {"no_target", &d.no_target},
                                                     {"failed", &d.failed}};
  for (const auto& [name, number] : parts) {
    const json::value* v = parsed.get_object().if_contains(name);
    if (!v || !v->is_number()) return fail(errors::malformed, std::string("the daemon's answer has no ") + name);
    *number = v->to_number<uint64_t>(ec);
  }
  return d;
}

std::string choice_json(const DeadLetterService::Choice& c) {
  json::object out{{"route", c.route}};
  if (c.all)
    out["all"] = true;
  else
    out["ids"] = json::value_from(std::vector<std::string>(c.ids.begin(), c.ids.end()));
  return json_text(out);
}

std::string letters_json(const std::vector<dead_letter::Found>& letters, bool more, uint64_t stray_bytes) {
  return row_text(kLetterListColumns, {letters, more, stray_bytes});
}

Result<std::string> letters_text(std::string_view document) {
  boost::system::error_code ec;
  const json::value parsed = json::parse(document, ec);
  const json::value* data = !ec && parsed.is_object() ? parsed.get_object().if_contains("data") : nullptr;
  if (!data || !data->is_array()) return fail(errors::malformed, "the daemon's answer is no list of dead letters");
  auto text = [](const json::object& from, std::string_view key) {
    const json::value* v = from.if_contains(key);
    if (!v) return std::string();
    return v->is_string() ? std::string(v->get_string()) : json_text(*v);
  };
  TextTable table({"id", "route", "target", "category", "reason", "events", "bytes"});
  for (const json::value& v : data->get_array()) {
    if (!v.is_object()) continue;
    const json::object& l = v.get_object();
    if (l.if_contains("newer_version"))
      table.add({"-", "-", "-", "-", "written by a newer version, in " + text(l, "file"), "", ""});
    else
      table.add({text(l, "id"), text(l, "route"), text(l, "target"), text(l, "category"), text(l, "reason"),
                 text(l, "events"), text(l, "bytes")});
  }
  std::string out;
  if (table.empty()) return std::string("no dead letters\n");
  table.print(out, 5);
  const json::value* meta = parsed.get_object().if_contains("meta");
  if (!meta || !meta->is_object()) return out;
  if (text(meta->get_object(), "hasnext") == "true") out += "there are more: --limit N, or --route\n";
  if (const std::string stray = text(meta->get_object(), "stray_bytes"); stray != "0" && !stray.empty())
    out += stray + " damaged bytes were skipped\n";
  return out;
}

}  // namespace ph::admin
