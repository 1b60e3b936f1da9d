#include "service/fleet/copy_source.h"

#include <algorithm>
#include <utility>

#include "base/stored_records.h"
#include "core/settings/at.h"
#include "service/fleet/course_rows.h"

namespace ph::fleet {
namespace {

constexpr size_t kPieceOverhead = 40;  // its numbers and sizes
constexpr size_t kCopyBytesMax = link::Answer::kBodyMax - kPieceOverhead;

void add_upstream_names(const Document& document, std::set<std::string>& to) {
  settings::Diagnostics ignored;  // a document can also be another file of a plan
  const settings::Value root = settings::read_document(document.bytes, ignored);
  const settings::Value* const rows = settings::At{&root}.value("upstream");
  if (!rows) return;
  for (const settings::Value& row : rows->items) {
    const settings::At at{&row};
    const settings::Value *const name = at.value("name"), *const protocol = at.value("protocol");
    if (name && (!protocol || protocol->text == "link")) to.insert(name->text);
  }
}

}  // namespace

constinit const ByteView kFleetRows = ByteView(stored::prefix("fleet_enrolment")).substr(0, 4);
constinit const char* const kManagerPrefix = stored::prefix("fleet_manager");

ManagerRow latest_manager(const table::TableStore& tables) {
  ManagerRow out;
  for_each_row<ManagerRow>(tables, kManagerPrefix, [&](const std::string&, ManagerRow& row) {
    if (row.takeover >= out.takeover) out = std::move(row);
  });
  return out;
}

CopySource::CopySource(table::TableStore& tables, port::Loop& loop)
    : tables_(tables),
      loop_(loop),
      watch_(tables.watch(std::string(kFleetRows), [this](const table::Keys& keys) { changed(keys); })) {}

// --- who may copy

const std::set<std::string>& CopySource::planned_upstreams() {
  if (planned_) return *planned_;
  std::set<std::string>& all = planned_.emplace();
  for_each_row<Documents>(tables_, kDocumentsPrefix, [&](const std::string&, const Documents& documents) {
    for (const Document& each : documents.all) add_upstream_names(each, all);
  });
  for_each_row<Document>(tables_, kKeptDocumentPrefix,
                         [&](const std::string&, const Document& each) { add_upstream_names(each, all); });
  return all;
}

/// Any sender can claim to be a datacenter. So the operator must have signed its name, as an upstream of the gateways.
bool CopySource::may_copy(const std::string& name) {
  if (tables_.find(kEnrolmentPrefix + name)) return false;
  return tables_.find(kManagerPrefix + name) || planned_upstreams().contains(name);
}

// --- the numbers of the changes

void CopySource::begin_run() {
  run_ = loop_.random().next() | 1;
  for (const auto& [key, row] : tables_.scan(kFleetRows)) note(key);
}

/// An invitation stays here: its token would let an intruder in another datacenter enrol, and it leads only to this
/// node.
void CopySource::note(const std::string& key) {
  if (key.starts_with(kInvitationPrefix)) return;
  auto& [kept, change] = *changes_.try_emplace(key).first;
  order_.erase(change.number);
  removed_ -= change.removed ? 1 : 0;
  change = {++last_, tables_.find(key) == nullptr};
  removed_ += change.removed ? 1 : 0;
  order_.emplace(change.number, &kept);
}

void CopySource::changed(const table::Keys& keys) {
  for (const std::string& key : keys) {
    if (key.starts_with(kDocumentsPrefix) || key.starts_with(kKeptDocumentPrefix)) planned_.reset();
    if (run_ != 0) note(key);
  }
  if (removed_ > kRemovedMax) return reset();
  answer_waiting(Instant::max());
}

void CopySource::reset() {
  run_ = last_ = removed_ = 0;
  order_.clear();
  changes_.clear();
  for (const Waiting& each : std::exchange(waiting_, {})) each.done(link::Answer::unavailable("the copy begins again"));
}

// --- requests

CopyAnswer CopySource::changes_after(const CopyRequest& request) const {
  const bool resumes = request.run == run_;
  CopyAnswer out{.run = run_};
  size_t room = kCopyBytesMax;
  for (auto at = order_.upper_bound(resumes ? request.after : 0); at != order_.end(); ++at) {
    const std::string& key = *at->second;
    if (room <= key.size() + kPieceOverhead) return out;
    room -= key.size() + kPieceOverhead;
    const table::Row* const row = tables_.find(key);
    const ByteView value = row ? ByteView(row->value) : ByteView();
    const size_t offset = resumes && request.partial == at->first ? std::min<size_t>(request.offset, value.size()) : 0;
    const size_t size = std::min(room, value.size() - offset);
    out.pieces.push_back(
        {at->first, key, !row, offset, std::string(value.substr(offset, size)), offset + size < value.size()});
    if (out.pieces.back().continues) return out;
    room -= size;
  }
  out.complete = true;
  return out;
}

void CopySource::serve(const link::Ask& ask, uint64_t takeover, const link::OnAnswer& done) {
  using link::Answer;
  const auto request = peer::unpack<CopyRequest>(ask.body);
  if (!request || ask.hops > 0) return done(Answer::refused("the request is damaged, or has passed a relay"));
  if (request->takeover != takeover) return done(Answer::unavailable("the nodes know different takeovers"));
  if (!tables_.current()) return done(Answer::unavailable("the manager has no quorum"));
  if (!may_copy(ask.origin))
    return done(planned_upstreams().empty() ? Answer::of(peer::pack(CopyAnswer{}))
                                            : Answer::refused("no template has an upstream named " + ask.origin));
  if (run_ == 0) begin_run();
  if (request->run != run_ || request->after < last_) return done(Answer::of(peer::pack(changes_after(*request))));
  if (waiting_.size() >= kWaitingMax) return done(Answer::unavailable("too many datacenters wait for changes"));
  waiting_.push_back({*request, done, loop_.now() + kWaitMax});
}

void CopySource::answer_waiting(Instant until) {
  for (Waiting& each : std::exchange(waiting_, {})) {
    if (each.until > until)
      waiting_.push_back(std::move(each));
    else
      each.done(link::Answer::of(peer::pack(changes_after(each.request))));
  }
}

void CopySource::tick(const std::string& name, const std::function<ManagerRow()>& own) {
  answer_waiting(loop_.now());
  if (run_ == 0 || publishing_) return;
  const std::string key = kManagerPrefix + name;
  std::string value = encode_row(own());
  if (const table::Row* const row = tables_.find(key); row && row->value == value) return;
  publishing_ = true;
  tables_.write(table::replace_row(tables_, key, std::move(value)), [this](const Result<>&) { publishing_ = false; });
}

}  // namespace ph::fleet
