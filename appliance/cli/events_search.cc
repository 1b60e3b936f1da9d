#include "cli/events_search.h"

#include <fmt/core.h>
#include <unistd.h>

#include <boost/json.hpp>
#include <cstdlib>

#include "base/base64.h"
#include "base/join.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/events_node.h"
#include "codec/json/read.h"
#include "codec/json/size.h"
#include "io/write_all.h"
#include "service/consumers/search_api.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kSearchFailed{"events.failed"};

/// Returns "TIME CATEGORY ORIGIN PLACE TEXT", with a hyphen for each part that the event lacks.
std::string found_line(const boost::json::object& event) {
  const boost::json::value* const member = event.if_contains("fields");
  const boost::json::object fields = member && member->is_object() ? member->get_object() : boost::json::object();
  std::string out;
  const auto add_first = [&out](std::initializer_list<std::string> texts) {
    const auto* const text = std::ranges::find_if_not(texts, &std::string::empty);
    append_printable(out, text == texts.end() ? ByteView("-") : ByteView(*text));
    out.push_back(' ');
  };
  constexpr size_t kUpToMilliseconds = 23;
  const std::string own = text_field(event, "event_time");
  add_first({own.empty() ? own : own.substr(0, kUpToMilliseconds) + "Z", text_field(event, "time")});
  add_first({text_field(event, "category")});
  add_first({text_field(event, "node"), text_field(event, "site")});
  add_first({text_field(event, "topic"), text_field(fields, "pod"), text_field(fields, "container"),
             text_field(fields, "host"), text_field(event, "file"), text_field(fields, "peer")});
  const std::string binary = security::base64_decode(text_field(event, "payload_base64")).value_or("");
  append_printable(out, find_text(event, "payload").value_or(binary));
  return out;
}

/// Prints only whole lines of the response, so a lost connection leaves no half event.
class SearchPrinter {
 public:
  explicit SearchPrinter(bool json) : json_(json) {}

  void add(ByteView part) {
    for (size_t end = part.find('\n'); end != ByteView::npos; end = part.find('\n')) {
      take(line_.append(part.substr(0, end)));
      line_.clear();
      part.remove_prefix(end + 1);
    }
    if (line_.append(part).size() > kLineBytesMax) refuse();
    if (!io::write_all(STDOUT_FILENO, out_)) std::_Exit(kFailed);
    out_.clear();
  }
  const std::optional<Error>& error() const { return error_; }
  int exit_code() const { return losses_.exit_code(); }

 private:
  static constexpr size_t kLineBytesMax = 112UL << 20, kValuesMax = 1'000'000;  // no node exceeds these

  [[noreturn]] static void refuse() {
    std::_Exit(report_error(kFailed, {kSearchFailed, "the response has a line that is too long for one of a node"}));
  }

  void take(const std::string& line) {
    if (line.empty()) return end_if_output_is_closed();
    const bool is_event = line.starts_with(consumers::kFoundEventBegin);
    if (is_event && json_) return out_.append(printable_json(line)).push_back('\n');
    if (!json_values_within(line, kValuesMax)) refuse();
    const boost::json::object object = parse_object_or_empty(line);
    if (is_event) return out_.append(found_line(object)).push_back('\n');
    if (object.contains("note")) fmt::print(stderr, "posthouse: note: {}\n", printable(text_field(object, "note")));
    if (object.contains("error")) error_ = Error{kSearchFailed, text_field(object, "error")};
    EventBatch losses = batch_of_head(object);
    for (EventGap& gap : losses.gaps) gap.node = text_field(object, "in") + (gap.node.empty() ? "" : " at " + gap.node);
    losses_.add(losses);
  }

  const bool json_;
  std::string line_, out_;
  LossReport losses_;
  std::optional<Error> error_;
};

}  // namespace

int search_events(const EventsReadOptions& o, const std::vector<std::string>& categories, const std::string& limit) {
  const Parameters parameters = with_selection(
      o, {{"categories", join_texts(categories, ",")}, {"follow", o.follow ? "true" : ""}, {"limit", limit}});
  SearchPrinter printer(o.json);
  EventsClient client(o);
  const auto response = client.ask({.target = std::string(consumers::kSearchPath) + query_text(parameters)},
                                   [&printer](ByteView part) { printer.add(part); });
  if (const auto& error = printer.error()) return report_error(kFailed, *error);
  if (!response && o.follow)
    return report_error(kFailed, Error{response.error().code,
                                       response.error().detail + ". If the node has stopped, continue with --since"});
  if (!response) return report_store_error(o, nullptr, response.error());
  if (response->status < 300) return printer.exit_code();
  report_refusal(o, *response);
  return response->status == 400 ? kInvalid : kFailed;
}

}  // namespace ph::cli
