#include "service/members/etcd_admin.h"

#include <boost/json.hpp>

#include "base/log.h"
#include "base/number_text.h"

namespace ph::members {
namespace {

namespace json = boost::json;

constexpr ErrorCode kEtcdFailed{"members.etcd"};
constexpr Duration kCallTimeout = 10s;
constexpr Duration kShrinkTimeout = 5min;

// The gateway omits members with default values, and writes 64-bit numbers as strings.
const json::value& at(const json::value& from, std::string_view pointer) {
  static const json::value missing;
  boost::system::error_code ignored;
  const json::value* const found = from.find_pointer(pointer, ignored);
  return found ? *found : missing;
}

std::string text_at(const json::value& from, std::string_view pointer) {
  const json::string* const text = at(from, pointer).if_string();
  return text ? std::string(*text) : std::string();
}

uint64_t number_at(const json::value& from, std::string_view pointer) {
  return number_at_start<uint64_t>(text_at(from, pointer));
}

json::array list_at(const json::value& from, std::string_view pointer) {
  const json::array* const list = at(from, pointer).if_array();
  return list ? *list : json::array();
}

auto without_value(const EtcdAdmin::Done<>& done) {
  return [done](const auto& answer) { done(answer ? Result<>() : std::unexpected(answer.error())); };
}

}  // namespace

struct EtcdAdmin::Document {
  json::value root;
};

void EtcdAdmin::call(const std::string& path, std::string body, Duration timeout, const Done<Document>& done) {
  client_.send({.endpoint = socket(), .timeout = timeout}, {"POST", "/v3/" + path, std::move(body)},
               [path, done](Result<http::Response> response) {
                 if (!response) return done(std::unexpected(response.error()));
                 boost::system::error_code malformed;
                 Document answer{json::parse(response->body, malformed)};
                 if (malformed || response->status != 200)
                   return done(fail(kEtcdFailed, path + ": " + text_at(answer.root, "/message")));
                 done(std::move(answer));
               });
}

void EtcdAdmin::status(const Done<EtcdStatus>& done) {
  call("maintenance/status", "{}", kCallTimeout, [done](const Result<Document>& answer) {
    if (!answer) return done(std::unexpected(answer.error()));
    const json::value& root = answer->root;
    done(EtcdStatus{.leader = text_at(root, "/leader") == text_at(root, "/header/member_id"),
                    .no_space = json::serialize(at(root, "/errors")).contains("NOSPACE"),
                    .revision = number_at(root, "/header/revision"),
                    .database_bytes = number_at(root, "/dbSize"),
                    .used_bytes = number_at(root, "/dbSizeInUse")});
  });
}

void EtcdAdmin::agreed_minor(const Done<uint32_t>& done) {
  client_.send({.endpoint = socket(), .timeout = kCallTimeout}, {"GET", "/version"},
               [done](Result<http::Response> response) {
                 if (!response) return done(std::unexpected(response.error()));
                 boost::system::error_code malformed;
                 done(etcd_minor_of(text_at(json::parse(response->body, malformed), "/etcdcluster")));
               });
}

void EtcdAdmin::list(const Done<std::vector<EtcdPeer>>& done) {
  call("cluster/member/list", "{}", kCallTimeout, [done](const Result<Document>& answer) {
    if (!answer) return done(std::unexpected(answer.error()));
    std::vector<EtcdPeer> peers;
    for (const json::value& m : list_at(answer->root, "/members"))
      peers.push_back({text_at(m, "/ID"), ticket_of(text_at(m, "/peerURLs/0")), at(m, "/isLearner") == true});
    done(std::move(peers));
  });
}

void EtcdAdmin::execute(const EtcdStep& step, const Done<>& done) {
  using Kind = EtcdStep::Kind;
  const auto post = [&](const char* path, std::string body) {
    call(path, std::move(body), kCallTimeout, without_value(done));
  };
  if (step.kind == Kind::add_learner)
    return post("cluster/member/add", R"({"isLearner":true,"peerURLs":[")" + etcd_url(step.ticket) + "\"]}");
  if (step.kind == Kind::transfer_leadership)
    return post("maintenance/transfer-leadership", R"({"targetID":")" + step.id + "\"}");
  post(step.kind == Kind::promote ? "cluster/member/promote" : "cluster/member/remove", R"({"ID":")" + step.id + "\"}");
}

void EtcdAdmin::shrink(uint64_t revision, const Done<>& done) {
  // The compaction fails if another core has made it before.
  call("kv/compaction", R"({"physical":true,"revision":)" + std::to_string(revision) + "}", kShrinkTimeout,
       [this, done](const Result<Document>&) {
         call("maintenance/defragment", "{}", kShrinkTimeout, without_value(done));
       });
}

void EtcdAdmin::permit_writes() {
  call("maintenance/alarm", R"({"action":"GET","alarm":"NOSPACE"})", kCallTimeout, [this](const Result<Document>& got) {
    if (!got) return;  // the next status repeats the call
    for (const json::value& alarm : list_at(got->root, "/alarms"))
      call("maintenance/alarm",
           R"({"action":"DEACTIVATE","alarm":"NOSPACE","memberID":")" + text_at(alarm, "/memberID") + "\"}",
           kCallTimeout, [](const Result<Document>& ended) {
             if (ended) log_info("etcd_quota_alarm_ended");
           });
  });
}

}  // namespace ph::members
