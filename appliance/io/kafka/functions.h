// The functions of librdkafka that this room calls. The program is not linked with the library (library.h), so a direct
// call does not link. To use another function, add it to the list; its type comes from the header of the library.
#pragma once

#include <librdkafka/rdkafka.h>

// clang-format off
#define PH_KAFKA_FUNCTIONS(EACH) \
  EACH(rd_kafka_AdminOptions_destroy) \
  EACH(rd_kafka_AdminOptions_new) \
  EACH(rd_kafka_AdminOptions_set_opaque) \
  EACH(rd_kafka_AdminOptions_set_request_timeout) \
  EACH(rd_kafka_conf_destroy) \
  EACH(rd_kafka_conf_interceptor_add_on_new) \
  EACH(rd_kafka_conf_new) \
  EACH(rd_kafka_conf_set) \
  EACH(rd_kafka_conf_set_closesocket_cb) \
  EACH(rd_kafka_conf_set_connect_cb) \
  EACH(rd_kafka_conf_set_events) \
  EACH(rd_kafka_conf_set_log_cb) \
  EACH(rd_kafka_conf_set_opaque) \
  EACH(rd_kafka_conf_set_resolve_cb) \
  EACH(rd_kafka_ConfigEntry_name) \
  EACH(rd_kafka_ConfigEntry_value) \
  EACH(rd_kafka_ConfigResource_configs) \
  EACH(rd_kafka_ConfigResource_destroy) \
  EACH(rd_kafka_ConfigResource_new) \
  EACH(rd_kafka_default_topic_conf_dup) \
  EACH(rd_kafka_DescribeConfigs) \
  EACH(rd_kafka_DescribeConfigs_result_resources) \
  EACH(rd_kafka_destroy) \
  EACH(rd_kafka_err2str) \
  EACH(rd_kafka_event_DescribeConfigs_result) \
  EACH(rd_kafka_event_destroy) \
  EACH(rd_kafka_event_error) \
  EACH(rd_kafka_event_error_string) \
  EACH(rd_kafka_event_log) \
  EACH(rd_kafka_event_message_next) \
  EACH(rd_kafka_event_opaque) \
  EACH(rd_kafka_event_stats) \
  EACH(rd_kafka_event_type) \
  EACH(rd_kafka_fatal_error) \
  EACH(rd_kafka_header_add) \
  EACH(rd_kafka_header_get_all) \
  EACH(rd_kafka_headers_destroy) \
  EACH(rd_kafka_headers_new) \
  EACH(rd_kafka_interceptor_add_on_response_received) \
  EACH(rd_kafka_interceptor_add_on_thread_start) \
  EACH(rd_kafka_message_headers) \
  EACH(rd_kafka_message_status) \
  EACH(rd_kafka_message_timestamp) \
  EACH(rd_kafka_msg_partitioner_murmur2) \
  EACH(rd_kafka_msg_partitioner_murmur2_random) \
  EACH(rd_kafka_new) \
  EACH(rd_kafka_producev) \
  EACH(rd_kafka_purge) \
  EACH(rd_kafka_queue_cb_event_enable) \
  EACH(rd_kafka_queue_destroy) \
  EACH(rd_kafka_queue_get_main) \
  EACH(rd_kafka_queue_poll) \
  EACH(rd_kafka_set_log_queue) \
  EACH(rd_kafka_topic_conf_set_opaque) \
  EACH(rd_kafka_topic_conf_set_partitioner_cb) \
  EACH(rd_kafka_topic_destroy) \
  EACH(rd_kafka_topic_name) \
  EACH(rd_kafka_topic_new) \
  EACH(rd_kafka_version)
// clang-format on

namespace ph::io {

struct KafkaFunctions {
#define PH_KAFKA_MEMBER(name) decltype(&::name) name = nullptr;
  PH_KAFKA_FUNCTIONS(PH_KAFKA_MEMBER)
#undef PH_KAFKA_MEMBER
};

/// Requires that load_kafka_library() has succeeded. For any thread.
const KafkaFunctions& kafka();

}  // namespace ph::io
