// `posthouse dead-letter`: lists events that a target rejected permanently, sends them again, or removes them. Works on
// a running node, and on the files of a stopped one.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>

#include "base/counted.h"
#include "cli/cli.h"
#include "cli/node.h"
#include "cli/verbs.h"
#include "core/settings/filters.h"
#include "io/api_client.h"
#include "io/disk_queue.h"
#include "io/level_store.h"
#include "io/loop.h"
#include "io/posix_files.h"
#include "io/stopped_store.h"
#include "service/admin/dead_letter_service.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kLettersBadInput{"cli.bad_input"};
constexpr ErrorCode kLettersRemain{"cli.letters_remain"};
constexpr Duration kActionTimeout = 60s;

struct DeadLetterOptions : NodeOptions {
  std::string route;
  std::vector<std::string> ids;
  bool all = false;
  size_t limit = 100;
};

/// Returns the response of the node; nullopt if no process listens at the socket.
Result<std::optional<http::Response>> ask_running(const std::string& socket, http::Request request) {
  auto answer = io::ask_api(socket, std::move(request), kActionTimeout);
  if (!answer && answer.error().code == io::api_errors::unreachable) return std::optional<http::Response>();
  if (!answer) return std::unexpected(answer.error());
  return std::optional(std::move(*answer));
}

int list_letters(const DeadLetterOptions& o) {
  auto settings = load_settings(o.config);
  if (!settings) return kInvalid;
  const size_t limit = std::clamp<size_t>(o.limit, 1, admin::DeadLetterService::kBatchLetters);
  auto answer = ask_running(o.socket.empty() ? settings->api.socket : o.socket,
                            {.target = list_target(admin::kDeadLettersPath, {{"route", o.route}}, limit)});
  if (!answer) return report_failure(o, answer.error());
  if (*answer && (*answer)->status >= 300) return report_refusal(o, **answer);
  if (*answer) return print_document(o, (*answer)->body, admin::letters_text);
  io::PosixFiles files;
  const std::string directory = settings->node.data_dir + "/dead-letters";
  auto routes = dead_letter::routes_with_letters(files, directory);
  if (!routes) return report_error(kFailed, routes.error());
  std::vector<dead_letter::Found> letters;
  uint64_t stray = 0;
  bool more = false;
  for (const std::string& r : *routes) {
    if (more || (!o.route.empty() && r != o.route)) continue;
    auto seen = dead_letter::for_each_letter(files, directory, r, [&](const dead_letter::Found& found) {
      more = letters.size() == limit;
      if (!more) letters.push_back(found);
      return !more;
    });
    if (!seen) return report_error(kFailed, seen.error());
    stray += *seen;
  }
  return print_document(o, admin::letters_json(letters, more, stray), admin::letters_text);
}

/// The parts of a stopped node that sending again needs.
class StoppedNode {
 public:
  static Result<std::unique_ptr<StoppedNode>> open(const settings::Settings& settings) {
    std::unique_ptr<StoppedNode> node(new StoppedNode(settings));
    PH_ASSIGN(node->store_, io::open_stopped_store(node->data_));
    node->disk_ = std::make_unique<io::IoDiskQueue>(node->loop_);
    node->committer_ = std::make_unique<commit::Committer>(node->loop_, *node->disk_, *node->store_);
    return node;
  }
  ~StoppedNode() {
    if (disk_) disk_->finish();
  }
  Result<admin::DeadLetterService::Done> perform(admin::DeadLetterService::Action action,
                                                 admin::DeadLetterService::Choice choice) {
    dead_letter::DeadLetterFiles letters(data_ + "/dead-letters", files_);
    std::map<std::string, std::unique_ptr<intake::BlockGate>> gates;
    for (const settings::Route& route : settings_.routes)
      gates[route.name] = intake::BlockGate::make(route.filters, settings::drops_all_events(settings_, route));
    admin::DeadLetterService service(
        {loop_, *disk_, files_, *store_, *committer_, letters, data_ + "/dead-letters",
         [this](const std::string& route, const std::string& target) { return log_of(route, target); },
         [&gates](const std::string& route) { return gates[route].get(); }});
    std::optional<Result<admin::DeadLetterService::Done>> outcome;
    service.perform(action, std::move(choice),
                    [&](const Result<admin::DeadLetterService::Done>& done) { outcome = done; });
    loop_.run_until([&] { return outcome.has_value(); }, kActionTimeout);
    if (!outcome) return fail(io::api_errors::timeout, "not done within a minute; what is done stays done");
    return *outcome;
  }

 private:
  explicit StoppedNode(const settings::Settings& settings) : settings_(settings), data_(settings.node.data_dir) {
    for (const char* name : {"/spool", "/dead-letters"}) files_.keep_private(data_ + name);
  }
  spool::SegmentLog* log_of(const std::string& route, const std::string& target) {
    for (const auto& r : settings_.routes)
      for (const auto& t : r.to) {
        if (r.name != route || t.name() != target) continue;
        const std::string name = admin::retry_log_name(route, target);
        if (auto it = logs_.find(name); it != logs_.end()) return it->second.get();
        auto log = spool::SegmentLog::open({.name = name, .directory = data_ + "/spool/" + name}, files_, *store_,
                                           loop_.random());
        if (!log) {
          report_error(kFailed, log.error());
          return nullptr;
        }
        return logs_.emplace(name, std::move(*log)).first->second.get();
      }
    return nullptr;
  }

  const settings::Settings& settings_;
  std::string data_;
  io::IoLoop loop_;
  io::PosixFiles files_;
  std::unique_ptr<io::LevelStore> store_;
  std::unique_ptr<io::IoDiskQueue> disk_;
  std::unique_ptr<commit::Committer> committer_;
  std::map<std::string, std::unique_ptr<spool::SegmentLog>> logs_;
};

/// Returns the reasons why letters remain, separated by semicolons; empty: none remains.
std::string reasons_of_rest(const DeadLetterOptions& o, const admin::DeadLetterService::Done& done) {
  std::string out;
  const auto add = [&](const std::string& reason) { out += (out.empty() ? "" : "; ") + reason; };
  const uint64_t known = done.letters + done.fresh + done.no_target + done.failed;
  if (done.fresh) add(counted(done.fresh, "dead letter") + " younger than 3 s: try again");
  if (done.no_target) add(counted(done.no_target, "dead letter") + " with a route or target that is not configured");
  if (done.failed) add(counted(done.failed, "dead letter") + " too long or damaged");
  if (o.all || known >= o.ids.size()) return out;
  if (o.ids.size() == 1)
    add("no dead letter with id " + o.ids[0]);
  else
    add(fmt::format("no dead letter for {} of the {} ids", o.ids.size() - known, o.ids.size()));
  return out;
}

int print_action(const std::string& verb, const DeadLetterOptions& o, const admin::DeadLetterService::Done& done) {
  const std::string rest = reasons_of_rest(o, done);
  const std::string text = fmt::format("{} {} ({})", verb == "retry" ? "requeued" : "removed",
                                       counted(done.letters, "dead letter"), counted(done.events, "event"));
  print_done(o, admin::done_json(done), text);
  return rest.empty() ? kDone : report_error(kFailed, {kLettersRemain, rest});
}

int action(const std::string& verb, const DeadLetterOptions& o) {
  if (o.all == !o.ids.empty())
    return report_error(kInvalid, {kLettersBadInput, "name the ids of dead letters, or use --all"});
  auto settings = load_settings(o.config);
  if (!settings) return kInvalid;
  const admin::DeadLetterService::Choice choice{o.route, {o.ids.begin(), o.ids.end()}, o.all};
  const std::string body = admin::choice_json(choice);
  if (body.size() > http::kBodyMax) return report_error(kInvalid, {kLettersBadInput, "too many ids at once"});
  const bool retries = verb == "retry";
  auto answer = ask_running(o.socket.empty() ? settings->api.socket : o.socket,
                            {"POST", std::string(admin::kDeadLettersPath) + (retries ? "/retry" : "/drop"), body});
  if (!answer) return report_failure(o, answer.error());
  if (*answer) {
    if ((*answer)->status >= 300) return report_refusal(o, **answer);
    auto done = admin::parse_done((*answer)->body);
    return done ? print_action(verb, o, *done) : report_error(kFailed, done.error());
  }
  auto node = StoppedNode::open(*settings);
  if (!node) return report_error(kFailed, node.error());
  using Action = admin::DeadLetterService::Action;
  auto done = (*node)->perform(retries ? Action::retry : Action::drop, choice);
  return done ? print_action(verb, o, *done) : report_error(kFailed, done.error());
}

}  // namespace

CLI::App* add_dead_letter_verbs(CLI::App& under, int& code) {
  CLI::App* letters = under.add_subcommand(
      "dead-letter", "events that a target rejected permanently: list them, send them again, or remove them");
  letters->require_subcommand(1);
  letters->footer("Exit: 0 done; 1 failed, or a letter remains; 2 invalid arguments or configuration.");
  const auto o = std::make_shared<DeadLetterOptions>();
  CLI::App* list = letters->add_subcommand("list", "list the dead letters, the oldest first");
  list->add_option("--limit", o->limit, "maximum number of rows, up to 1000")->capture_default_str();
  list->callback([o, &code] { code = list_letters(*o); });
  CLI::App* retry = letters->add_subcommand("retry", "send dead letters again, each exactly once");
  CLI::App* remove = letters->add_subcommand("remove", "delete dead letters");
  remove->alias("rm")->alias("del")->alias("drop");
  for (CLI::App* sub : {list, retry, remove}) {
    add_node_options(*sub, *o);
    sub->add_option("--route", o->route, "only those of this route");
  }
  for (CLI::App* sub : {retry, remove}) {
    sub->add_option("ID", o->ids, "ids of dead letters, as `dead-letter list` shows them");
    sub->add_flag("--all", o->all, "all of them, or all of --route");
    sub->callback([o, &code, name = sub->get_name()] { code = action(name, *o); });
  }
  return letters;
}

}  // namespace ph::cli
