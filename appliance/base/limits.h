// All limits of the system, with the consequence of reaching them. If a limit is also a configuration key, the number
// here is its default.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/ids.h"
#include "base/time.h"

namespace ph::limits {

// --- events
inline constexpr size_t kCategoryMax = 200;             // longer: permanent reject
inline constexpr size_t kCategoriesMax = 10'000;        // per receiver; more: permanent reject, counted
inline constexpr size_t kHopsMax = 8;                   // sites on a hop list; more: permanent reject "hop_limit"
inline constexpr size_t kBlockBytesMax = 256 * 1024;    // payload an agent packs into one block
inline constexpr size_t kLineMaxDefault = 1024 * 1024;  // agent.line_max

// --- disk
inline constexpr uint64_t kDiskReserve = 64ull * 1024 * 1024;  // node.disk_reserve; at most a quarter of the disk

// --- link protocol
inline constexpr size_t kFrameMax = 16 * 1024 * 1024;       // longer: the connection is closed with "frame_too_long"
inline constexpr size_t kWindowDefault = 16 * 1024 * 1024;  // unacknowledged bytes per upstream
inline constexpr Duration kRequestTimeout = 30s;            // without progress: the batches go to another receiver
inline constexpr Duration kResumeTimeout = 5s;              // time to wait for an unreachable receiver before rerouting
inline constexpr Duration kProbeMin = 100ms;
inline constexpr Duration kProbeMax = 10s;
inline constexpr Duration kHandshakeTimeout = 10s;  // TCP accept to HELLO
inline constexpr Duration kStreamTtl = std::chrono::hours(24 * 7);
inline constexpr size_t kLinkConnectionsMax = 10'000;             // per listener; more: refused, counted
inline constexpr uint64_t kReceiverMemory = 48ull * 1024 * 1024;  // receiver.memory: events not on disk yet
inline constexpr size_t kRangesMax = 4096;      // holes per stream at a receiver; more: no further credit
inline constexpr size_t kInterestMax = 10'000;  // filters sent to a peer; more: the peer sends all messages, counted
inline constexpr size_t kInterestBytesMax = 4 << 20;    // size of these filters; the same applies
inline constexpr size_t kInterestCollectMax = 100'000;  // client filters that are examined for them; the same applies

// --- spool
inline constexpr size_t kSegmentBytes = 64 * 1024 * 1024;
inline constexpr size_t kRecordMax = kFrameMax;

// --- MQTT
inline constexpr size_t kMqttPacketMax = 1024 * 1024;
inline constexpr Duration kConnectTimeout = 60s;  // from accept to CONNECT
inline constexpr size_t kInflightMax = 32;
inline constexpr size_t kMqueueMessagesMax = 1000;
inline constexpr size_t kMqueueBytesMax = 8 * 1024 * 1024;
inline constexpr size_t kTopicLevelsMax = 256;
inline constexpr size_t kWildcardLevelsMax = 16;  // of a filter with "+"; longer ones have a maximum of patterns
inline constexpr size_t kTopicAliasMax = 32;
inline constexpr size_t kTopicAliasBytes = 64 * 1024;  // total size of the topics with an alias; the limit is this
inline constexpr size_t kTopicAliasMean = 1024;        // or, if larger, this for each alias; beyond: closed with 0x97
inline constexpr size_t kClientIdMax = 1024;
inline constexpr size_t kMqttReceiveMax = 100;            // unacknowledged QoS 1 and 2 messages from a client: it waits
inline constexpr size_t kAwaitingReleaseV3Max = 10'000;   // the same for QoS 2 in version 3: closed
inline constexpr size_t kMqttOutputBudget = 1024 * 1024;  // unsent bytes: QoS 0 is dropped, other messages are queued
inline constexpr size_t kMqttOutputMax = 16 * 1024 * 1024;  // unsent bytes: the connection is closed
inline constexpr Duration kMqttStallTimeout = 30s;          // time over the budget after which the connection is closed
inline constexpr size_t kSubscriptionsMax = 20'000;         // per session; more: 0x97 in SUBACK
inline constexpr size_t kDelayedMessagesMax = 100'000;      // more: refused with 0x97, counted
inline constexpr size_t kDelayedBytesMax = 256 * 1024 * 1024;   // the same applies
inline constexpr size_t kRetainedMessagesMax = 100'000;         // more: delivered but not stored, counted
inline constexpr size_t kRetainedBytesMax = 256 * 1024 * 1024;  // the same applies
inline constexpr size_t kMailboxBytesMax = 64 * 1024 * 1024;    // for one worker: QoS 0 is dropped, publishers wait
inline constexpr size_t kTapBytesMax = 32 * 1024 * 1024;        // not yet in spools: QoS 0 is refused, counted
inline constexpr size_t kJournalSharedBytes = 8 * 1024 * 1024;  // not yet on disk, of all users: each can use half
inline constexpr size_t kJournalBytesMax = 32 * 1024 * 1024;    // not yet on disk: further publishers wait, counted
inline constexpr uint32_t kMqttSessionsMax = 100'000;

}  // namespace ph::limits
