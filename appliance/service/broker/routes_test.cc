// Routes between workers while one of them is busy: a client with SUBACK, and a session that moved, miss no message
// that a publisher on the busy worker gets acknowledged.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>

#include "support/broker_rig.h"

namespace ph::broker {
namespace {

using test::DurableRig;
using test::kKept;
using test::MqttClient;
using test::payloads;
using testing::ElementsAre;
using testing::IsEmpty;
using testing::StartsWith;

/// Runs all loops except for that of a busy worker.
void run_without(DurableRig& rig, size_t worker) {
  auto loops = rig.all_loops();
  loops.erase(loops.begin() + 1 + static_cast<std::ptrdiff_t>(worker));
  test::run_all(loops);
}

/// Returns what the client received. Runs the busy worker only if the client gets no answer without it.
std::vector<std::string> answer_despite(DurableRig& rig, size_t busy_worker, MqttClient& client) {
  run_without(rig, busy_worker);
  auto got = client.take();
  if (!got.empty()) return got;
  rig.run();
  return client.take();
}

/// Lets the publisher's worker find a PUBLISH before the mail of other workers: its next turn begins with this read.
void begin_read(DurableRig& rig, MqttClient& publisher) {
  publisher.send("publish topic=other qos=0 payload=x");
  rig.loop().run_posted();
}

/// Returns a client id whose session is in the directory of worker 0 or 1 of three.
std::string id_with_home_below_2() {
  std::string id = "s";
  while (std::hash<ByteView>{}(id) % 3 == 2) id += 's';
  return id;
}

/// The filter of the subscriptions.
class DurableRoutes : public testing::TestWithParam<const char*> {};
INSTANTIATE_TEST_SUITE_P(Broker, DurableRoutes, testing::Values("t:1", "$share/g/t:1"));

TEST_P(DurableRoutes, first_durable_subscriber_of_a_known_filter_misses_nothing_after_suback) {
  DurableRig rig(2);
  const std::string subscribe = "subscribe id=1 filter=" + std::string(GetParam());
  rig.connect("id=plain").send(subscribe);               // on worker 0,
  MqttClient& publisher = rig.connect("id=p");           // on worker 1,
  MqttClient& subscriber = rig.connect("id=s" + kKept);  // on worker 0
  publisher.take();
  subscriber.take();
  begin_read(rig, publisher);
  subscriber.send(subscribe);
  EXPECT_THAT(answer_despite(rig, 1, subscriber), ElementsAre("suback id=1 granted_qos_1"));
  rig.disk().hold();
  for (const char* id : {"1", "2"})  // one for each member of the group
    publisher.send(std::string("publish topic=t qos=1 payload=x id=") + id);
  rig.run();
  EXPECT_THAT(subscriber.take(), testing::Not(IsEmpty()));
  EXPECT_THAT(publisher.take(), IsEmpty()) << "a crash would lose the message";
  rig.disk().release();
  rig.run();
  EXPECT_THAT(publisher.take(), ElementsAre("puback id=1", "puback id=2"));
}

/// The publisher's worker has to wait for the session's new worker, which had other subscribers before.
TEST(DurableRoutesOfMoves, publisher_waits_for_the_new_worker) {
  DurableRig rig(3);
  const std::string connect = "id=" + id_with_home_below_2() + kKept;
  rig.connect("id=plain").send("subscribe id=1 filter=t:1");  // on worker 0
  MqttClient& before = rig.connect(connect);                  // on worker 1
  before.send("subscribe id=1 filter=t:1");
  rig.run();
  before.send("disconnect");
  MqttClient& publisher = rig.connect("id=p");  // on worker 2
  publisher.take();
  begin_read(rig, publisher);
  MqttClient& subscriber = rig.open();  // on worker 0
  subscriber.send("connect " + connect);
  EXPECT_THAT(answer_despite(rig, 2, subscriber), ElementsAre(StartsWith("connack present=1")));
  publisher.send("publish topic=t qos=1 id=1 payload=x");
  run_without(rig, 0);
  EXPECT_THAT(publisher.take(), IsEmpty()) << "a crash would lose the message";
  rig.run();
  EXPECT_THAT(publisher.take(), ElementsAre("puback id=1"));
  EXPECT_THAT(payloads(subscriber.take()), ElementsAre("x"));
}

/// A busy worker may have sent a message to the session's new worker, and not yet to the old one. So the session stays
/// until that worker has replied, even if the worker has the routes.
TEST(DurableRoutesOfMoves, session_waits_for_messages_that_are_being_sent) {
  DurableRig rig(3);
  const std::string connect = "id=" + id_with_home_below_2() + kKept;
  rig.connect("id=other" + kKept).send("subscribe id=1 filter=t:1");  // on worker 0
  MqttClient& before = rig.connect(connect);                          // on worker 1
  before.send("subscribe id=1 filter=t:1");
  rig.run();
  before.send("disconnect");
  rig.connect("id=p");                  // on worker 2
  MqttClient& subscriber = rig.open();  // on worker 0
  subscriber.send("connect " + connect);
  run_without(rig, 2);
  EXPECT_THAT(subscriber.take(), IsEmpty());
  rig.run();
  EXPECT_THAT(subscriber.take(), ElementsAre(StartsWith("connack present=1")));
}

}  // namespace
}  // namespace ph::broker
