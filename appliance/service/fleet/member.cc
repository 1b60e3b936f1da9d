#include "service/fleet/member.h"

#include "base/stored_records.h"
#include "core/fleet/clock_offset.h"
#include "core/settings/fleet.h"
#include "service/fleet/jobs.h"

namespace ph::fleet {
namespace {

constexpr uint8_t kRevokedVersion = stored::version("fleet_revoked");
constexpr size_t kRevokedBytesMax = kRevocationsMax * kFingerprintBytes;
constexpr int kPollsOfStanding = 10;  // of a node that needs no revocations

}  // namespace

Member::Member(MemberHost& host, port::Loop& loop, const port::Crypto& crypto, Revocations& revocations,
               KeptReceipts& receipts)
    : host_(host),
      loop_(loop),
      crypto_(crypto),
      revocations_(revocations),
      receipts_(receipts),
      certificate_(host, loop),
      clock_(host, loop, crypto, [this] { certificate_.hurry(); }),
      witness_(host, revocations) {}

Result<> Member::load() {
  PH_ASSIGN(const auto bytes, host_.read("revoked", 1 + kRevokedBytesMax));
  if (!bytes) return {};
  if (!bytes->starts_with(static_cast<char>(kRevokedVersion)))
    return stored::refuse("fleet_revoked", "fleet.bad_revocations",
                          settings::fleet_directory(host_.in_use().node.data_dir) +
                              "/revoked is damaged; without it, the node fetches the list again");
  revocations_.add(ByteView(*bytes).substr(1));
  return {};
}

void Member::configure() {
  certificate_.configure();
  invitation_ = host_.invitation();
  due_ = loop_.now();
}

void Member::tick() {
  if (options().upstream.empty()) return;
  certificate_.tick();
  clock_.tick();
  witness_.tick();
  const bool wrong = clock_.offset().value_or(0s) != 0s;
  if ((loop_.now() < due_ && wrong == late_or_early_) || std::exchange(asking_, true)) return;
  late_or_early_ = wrong;
  const StandingRequest request{
      .certificate_end = static_cast<uint64_t>(to_unix_ms(certificate_.end().value_or(WallTime()))),
      .current = host_.trusts_issuer(),
      .clock = static_cast<uint64_t>(std::max<int64_t>(to_unix_ms(loop_.wall_now()), 1)),
      .invitation = invitation_};
  host_.ask(host_.own(link::Ask::Kind::standing, peer::pack(request)), Way::link,
            [this, sent = invitation_](const link::Answer& answer) {
              if (sent != invitation_) return end_contact(trouble_, 0s);  // a reload has brought another token
              take_standing(answer);
            });
}

void Member::take_standing(const link::Answer& answer) {
  const auto standing = answer.ok() ? peer::unpack<Standing>(answer.body) : std::nullopt;
  const Duration soon = options().poll / 3;
  if (!standing || !is_digest(standing->revocations)) {
    certificate_.doubted();
    const Duration failing = trouble_.empty() ? 0s : loop_.now() - trouble_since_;
    return end_contact(answer.ok() || answer.body.empty() ? "the answer is damaged" : answer.body,
                       std::min(failing, soon));
  }
  contact_ = loop_.wall_now();
  certificate_.confirmed(standing->renew);
  if (!standing->renew) invitation_.clear();
  clock_.heard(standing->clock);
  witness_.heard(standing->run);
  exchange_receipts(standing->revocations);
  const bool receives = host_.trusts_issuer();
  if (receives && standing->revocations != stored_revocations_)
    return fetch_revocations(std::make_shared<Document>(standing->revocations, ""));
  uint64_t pause_ms =
      (receives || standing->renew ? soon : kPollsOfStanding * settings::idle_poll(host_.in_use())) / 1ms;
  if (standing->valid_ms > 0) pause_ms = std::min(pause_ms, standing->valid_ms);
  end_contact({}, std::chrono::milliseconds(pause_ms));
}

void Member::exchange_receipts(const std::string& digest) {
  if (std::exchange(exchanged_, digest) == digest) return;
  ReceiptList newest;
  newest.merge(receipts_.list().all, ReceiptList::kAtMember);  // a former manager has more
  host_.ask(host_.own(link::Ask::Kind::receipts, peer::pack(newest)), Way::link, [this](const link::Answer& answer) {
    const auto theirs = answer.ok() ? peer::unpack<ReceiptList>(answer.body) : std::nullopt;
    theirs ? receipts_.add(theirs->all, ReceiptList::kAtMember) : exchanged_.clear();
  });
}

void Member::fetch_revocations(const std::shared_ptr<Document>& list) {
  const PieceRequest request{list->digest, list->bytes.size()};
  host_.ask(host_.own(link::Ask::Kind::document, peer::pack(request)), Way::link,
            [this, list](const link::Answer& answer) {
              if (!answer.ok()) return end_contact("revocations: " + answer.body, options().poll / 12);
              list->bytes += answer.body;
              const bool fits = list->bytes.size() <= kRevokedBytesMax;
              if (fits && !answer.body.empty()) return fetch_revocations(list);
              if (!fits || digest_of(crypto_, list->bytes) != list->digest)
                return end_contact("the revocations are damaged", options().poll / 3);
              store_revocations(*list);
            });
}

/// The list applies at once, also if the disk is full.
void Member::store_revocations(const Document& list) {
  revocations_.add(list.bytes);
  host_.write("revoked", static_cast<char>(kRevokedVersion) + revocations_.document().bytes,
              [this, digest = list.digest](const Result<>& written) {
                if (written) stored_revocations_ = digest;
                end_contact(written ? "" : written.error().to_string(), options().poll / 3);
              });
}

void Member::end_contact(const std::string& trouble, Duration pause) {
  if (trouble_.empty()) trouble_since_ = loop_.now();
  trouble_ = trouble;
  asking_ = false;
  due_ = loop_.now() + loop_.random().jitter(pause);
}

void Member::add_alarms(std::vector<admin::Alarm>& to) const {
  if (options().upstream.empty()) return;
  const Instant long_ago = loop_.now() - kPollsBeforeAlarm * options().poll;
  if (!certificate_.trouble().empty())
    to.push_back({"fleet_certificate_missing", "fleet", certificate_.trouble()});
  else if (!trouble_.empty() && trouble_since_ < long_ago)
    to.push_back({"fleet_manager_unreachable", "upstream " + options().upstream, trouble_});
  if (const auto offset = clock_.offset().value_or(0s); offset != 0s)
    to.push_back({"clock_offset", "clock", clock_offset_text(offset)});
}

}  // namespace ph::fleet
