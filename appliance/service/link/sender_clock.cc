#include "service/link/sender_clock.h"

#include <algorithm>
#include <string>
#include <utility>

#include "codec/event/reused_block.h"
#include "core/link/packed.h"
#include "service/events/message_age.h"

namespace ph::relay {

void SenderClock::on_hello(const link::Hello& hello) {
  hello_wall_ = from_unix_ms(std::clamp<int64_t>(to_unix_ms(hello.wall_time), 0, ElapsedClock::kReadingMax));
  hello_at_ = loop_.now();
}

void SenderClock::on_clock(ElapsedClock::Reading reading) {
  if (first_.clock == 0) first_ = reading;
  const Instant now = loop_.now();
  const Duration sent = bounded_age(static_cast<int64_t>(first_.ms), static_cast<int64_t>(reading.ms));
  sender_.emplace(reading, now - transit_.arrived(sent, now).least);
}

/// Looks only at the first byte, so that lines and ordinary messages are not decoded twice.
bool SenderClock::concerns(ByteView encoded) const {
  if (event::has_message_details(encoded)) return true;
  return !sender_ && !encoded.empty() && (encoded.front() & 15) == static_cast<char>(event::BlockKind::message);
}

/// Returns nullopt if the block stays as it is.
std::optional<Age> SenderClock::age_on_arrival(const event::Block& block) const {
  const Instant now = loop_.now();
  const WallTime sender_wall = hello_wall_ + std::chrono::floor<std::chrono::milliseconds>(now - hello_at_);
  const Age age = age_of(block, sender_ ? &*sender_ : nullptr, now, sender_wall);
  if (block.published.clock != 0) return age;
  if (block.gap || block.expiry_seconds_plus_one == 0) return std::nullopt;
  // Without a publish time, there is only the wall time of the origin. If the sender is the origin, the time in its
  // HELLO is from the same clock, but that clock may have been corrected since. If it is a relay, its clock may be the
  // wrong one. So the smaller age counts.
  return Age{std::min(age.time, age_of(block, nullptr, now, loop_.wall_now()).time)};
}

void SenderClock::convert(link::Events& events) const {
  if (!own_) return;
  bool any = false;
  const auto look = [&](uint64_t, uint64_t, const Slice& bytes) { any = any || concerns(bytes.view()); };
  if (!link::for_each_block(events.packed, events.first, events.last, look) || !any) return;
  std::string out;
  out.reserve(events.packed.size());
  event::Block block;
  std::string converted;
  link::for_each_block(events.packed, events.first, events.last, [&](uint64_t from, uint64_t to, const Slice& bytes) {
    put_varint(out, to - from);
    if (!concerns(bytes.view())) return put_sized(out, bytes.view());
    const std::optional<Age> age = event::decode_into(bytes, block) ? age_on_arrival(block) : std::nullopt;
    if (!age) return put_sized(out, bytes.view());
    block.published = publish_time(own_, loop_.now(), *age);
    converted.clear();
    event::encode_to(block, block.hops, converted);
    put_sized(out, converted);
  });
  events.packed = Slice(std::move(out));
}

}  // namespace ph::relay
