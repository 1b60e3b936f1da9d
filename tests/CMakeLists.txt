# Tests that use several rooms. Each folder has one kind of tests, and all can include every room.
#   property/ golden/   *_test.cc: GoogleTest programs, label unit
#   sim/                sim_test and cluster_sim_test, label sim. PH_SIM_SEEDS=N runs N seeds, PH_SIM_SEED=N one
#   fuzz/               <name>_fuzz.cc: libFuzzer programs under the preset `fuzz`; otherwise they replay corpus/<name>/,
#                       label fuzz
#   integration/        test_*.py: pytest with real processes; *_test.cc: GoogleTest programs with real files and sockets;
#                       label integration
#   spec/               test_*.py: pytest with raw sockets against one process per file; statements.toml and coverage.py
#                       list the normative statements that they test; label spec
#   interop/            test_*.py: unittest with other MQTT clients against broker_main.cc or the program itself, label
#                       interop
#   tools/              test_*.py: tests of the tools, label unit; *.cc: programs and preloaded libraries for tests
#   package/            try_package.py: the Debian package in a clean system, run by `tools/dev package --try`
#   bench/              *_bench.cc: Google Benchmark programs; others: load generators
# `tools/dev test` runs a failed test once more, alone, because it may have missed a time limit under load. Tests with the
# label unit, sim or fuzz are deterministic: their first failure counts.
set(here ${CMAKE_CURRENT_SOURCE_DIR})

function(ph_test_program name)
  add_executable(${name} ${ARGN})
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR}/appliance ${here})
  target_link_libraries(${name} PRIVATE ${PH_ALL_ROOMS})
endfunction()

add_library(replay_main OBJECT EXCLUDE_FROM_ALL ${here}/fuzz/replay_main.cc)
file(GLOB fuzzers CONFIGURE_DEPENDS ${here}/fuzz/*_fuzz.cc)
foreach(source IN LISTS fuzzers)
  cmake_path(GET source STEM name)
  string(REGEX REPLACE "_fuzz$" "" short ${name})
  if(PH_FUZZ)
    ph_test_program(${name} ${source})
    target_link_options(${name} PRIVATE -fsanitize=fuzzer)
  elseif(PH_TESTS)
    ph_test_program(${name}_replay ${source} $<TARGET_OBJECTS:replay_main>)
    ph_computing_test(fuzz.${short} fuzz 120 ${name}_replay ${here}/fuzz/corpus/${short})
  endif()
endforeach()

if(PH_TESTS)
  find_program(PYTEST NAMES pytest-3 pytest)
  find_program(PYTHON3 NAMES python3 PATHS /usr/bin NO_DEFAULT_PATH)
  if(PYTEST)
    add_test(NAME unit.tools COMMAND ${PYTEST} -q -p no:cacheprovider ${here}/tools)
    set_tests_properties(unit.tools PROPERTIES LABELS unit TIMEOUT 120)
  endif()
  foreach(kind property golden)
    file(GLOB tests CONFIGURE_DEPENDS ${here}/${kind}/*_test.cc)
    foreach(source IN LISTS tests)
      cmake_path(GET source STEM name)
      ph_test_program(${kind}_${name} ${source})
      target_link_libraries(${kind}_${name} PRIVATE GTest::gtest GTest::gmock GTest::gtest_main)
      ph_computing_test(unit.${kind}_${name} unit 300 ${kind}_${name} --gtest_brief=1)
    endforeach()
  endforeach()

  set(sim_parts ${here}/sim/mqtt_client.cc ${here}/sim/network.cc ${here}/sim/node.cc ${here}/sim/world.cc)
  add_library(sim_parts STATIC ${sim_parts})
  target_include_directories(sim_parts PRIVATE ${CMAKE_SOURCE_DIR}/appliance ${here})
  target_link_libraries(sim_parts PRIVATE ${PH_ALL_ROOMS})
  target_compile_options(sim_parts PRIVATE ${PH_HOT_OPTIMIZATION})
  function(ph_simulator test program)
    ph_test_program(${program} ${ARGN})
    target_link_libraries(${program} PRIVATE sim_parts GTest::gtest GTest::gmock GTest::gtest_main)
    target_compile_options(${program} PRIVATE ${PH_HOT_OPTIMIZATION})
    ph_computing_test(${test} sim 600 ${program} --gtest_brief=1)
  endfunction()
  file(GLOB sim CONFIGURE_DEPENDS ${here}/sim/*.cc)
  file(GLOB cluster_sim CONFIGURE_DEPENDS ${here}/sim/cluster_*.cc)
  list(REMOVE_ITEM sim ${sim_parts} ${cluster_sim})
  ph_simulator(sim.seeds sim_test ${sim})
  ph_simulator(sim.cluster cluster_sim_test ${cluster_sim})

  file(GLOB tests CONFIGURE_DEPENDS ${here}/integration/*_test.cc)
  foreach(source IN LISTS tests)
    cmake_path(GET source STEM name)
    string(REGEX REPLACE "_test$" "" short ${name})
    ph_test_program(integration_${name} ${source})
    target_link_libraries(integration_${name} PRIVATE GTest::gtest GTest::gmock GTest::gtest_main)
    ph_computing_test(integration.${short} integration 300 integration_${name} --gtest_brief=1)
  endforeach()

  foreach(preloaded kill_after disk_fault)
    add_library(${preloaded} MODULE ${here}/tools/${preloaded}.cc)
    target_link_libraries(${preloaded} PRIVATE ${CMAKE_DL_LIBS})
  endforeach()

  # One ctest entry per file of scripts, or several that run side by side (PH_PART in parts.py). These tests mostly wait for
  # processes, so each takes one slot. This list has the longest files, which ctest starts before the others.
  set(parts_of_integration.access 2)
  set(parts_of_integration.agent_modes 1)
  set(parts_of_integration.agent_rotation 5)
  set(parts_of_integration.cluster_members 3)
  set(parts_of_integration.cluster_scenarios 2)
  set(parts_of_integration.compression 2)
  set(parts_of_integration.config_apply 3)
  set(parts_of_integration.remote_interest 1)
  set(parts_of_integration.disk_faults 2)
  set(parts_of_integration.files 4)
  set(parts_of_integration.long_way 1)
  set(parts_of_integration.mesh 3)
  set(parts_of_integration.mqtt_target 1)
  set(parts_of_integration.outage 2)
  set(parts_of_integration.retention 3)
  set(parts_of_integration.retirement 1)
  set(parts_of_integration.spool_quota 1)
  set(parts_of_integration.transports 4)
  set(parts_of_spec.abuse 2)
  set(parts_of_spec.abuse_layers 4)
  if(PYTEST AND TARGET posthouse)
    foreach(kind integration spec)
      file(GLOB scripts CONFIGURE_DEPENDS ${here}/${kind}/test_*.py)
      foreach(script IN LISTS scripts)
        cmake_path(GET script STEM name)
        string(REGEX REPLACE "^test_" "${kind}." file ${name})
        if(file STREQUAL integration.dashboard_browser AND NOT PH_DASHBOARD)
          continue()
        endif()
        set(parts 1)
        set(cost 1)
        if(parts_of_${file})
          set(parts ${parts_of_${file}})
          set(cost 100)
        endif()
        set(slots 1)
        if(file MATCHES "^integration.(transports|dashboard_browser)$")  # floods of packets; Chromium
          set(slots ${PH_TEST_SLOTS})
          set(cost 1000)  # so many slots are rarely free later
        endif()
        foreach(part RANGE 1 ${parts})
          set(test ${file})
          if(parts GREATER 1)
            set(test ${file}.${part})
          endif()
          add_test(NAME ${test}
                   COMMAND ${here}/integration/run.sh ${script} ${CMAKE_CURRENT_BINARY_DIR}/integration/${test}.log)
          set_tests_properties(${test} PROPERTIES LABELS ${kind} TIMEOUT 1800 COST ${cost} PROCESSORS ${slots}
            ENVIRONMENT "POSTHOUSE=$<TARGET_FILE:posthouse>;PYTEST=${PYTEST};PH_PART=${part}/${parts}")
        endforeach()
      endforeach()
    endforeach()
    add_test(NAME spec.statements COMMAND ${PYTHON3} ${here}/spec/coverage.py)
    set_tests_properties(spec.statements PROPERTIES LABELS spec TIMEOUT 60)
  endif()

  # Debian's interpreter, which has the required modules.
  find_program(INTEROP_PYTHON NAMES python3 PATHS /usr/bin NO_DEFAULT_PATH)
  find_program(MOSQUITTO_PUB mosquitto_pub)
  if(INTEROP_PYTHON AND MOSQUITTO_PUB AND TARGET ph_io AND TARGET ph_service_broker)
    ph_test_program(broker_main ${here}/interop/broker_main.cc)
    add_test(NAME interop.clients COMMAND ${INTEROP_PYTHON} ${here}/interop/test_clients.py)
    set_tests_properties(interop.clients PROPERTIES LABELS interop TIMEOUT 1800 ENVIRONMENT
      "BROKER_MAIN=$<TARGET_FILE:broker_main>;PYTHONDONTWRITEBYTECODE=1")
    if(TARGET posthouse)
      add_test(NAME interop.bridge COMMAND ${INTEROP_PYTHON} ${here}/interop/test_bridge.py)
      set_tests_properties(interop.bridge PROPERTIES LABELS interop TIMEOUT 600 ENVIRONMENT
        "POSTHOUSE=$<TARGET_FILE:posthouse>;PYTHONDONTWRITEBYTECODE=1")
      add_test(NAME interop.foreign_broker COMMAND ${INTEROP_PYTHON} ${here}/interop/test_foreign_broker.py)
      set_tests_properties(interop.foreign_broker PROPERTIES LABELS interop TIMEOUT 600 ENVIRONMENT
        "POSTHOUSE=$<TARGET_FILE:posthouse>;PYTHONDONTWRITEBYTECODE=1")
      # Without MQTT.js, which `tools/dev install interop` installs, its part of the test is skipped.
      add_test(NAME interop.transports COMMAND ${INTEROP_PYTHON} ${here}/interop/test_transports.py)
      set_tests_properties(interop.transports PROPERTIES LABELS interop TIMEOUT 1800 ENVIRONMENT
        "POSTHOUSE=$<TARGET_FILE:posthouse>;MQTT_JS=${CMAKE_SOURCE_DIR}/build/interop;PYTHONDONTWRITEBYTECODE=1")
    endif()
  endif()
endif()

if(PH_BENCH)
  file(GLOB benches CONFIGURE_DEPENDS ${here}/bench/*_bench.cc)
  if(benches)
    find_package(benchmark REQUIRED)
  endif()
  foreach(source IN LISTS benches)
    cmake_path(GET source STEM name)
    ph_test_program(${name} ${source})
    target_link_libraries(${name} PRIVATE benchmark::benchmark benchmark::benchmark_main)
  endforeach()
  file(GLOB loads CONFIGURE_DEPENDS ${here}/bench/*_load.cc)
  foreach(source IN LISTS loads)
    cmake_path(GET source STEM name)
    ph_test_program(${name} ${source})
  endforeach()
endif()
