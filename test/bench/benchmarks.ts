/** All benchmarks, in the order in which they run. */
import { backup } from './backup.ts'
import { changeCost } from './change-cost.ts'
import { commands } from './commands.ts'
import { compose } from './compose.ts'
import { console } from './console.ts'
import { containers } from './containers.ts'
import { controlPlane } from './control-plane.ts'
import { creates } from './creates.ts'
import { databasePause } from './database-pause.ts'
import { deploy } from './deploy.ts'
import { diagnosis } from './diagnosis.ts'
import { etcdLeader } from './etcd-leader.ts'
import { etcdV2 } from './etcd-v2.ts'
import { failover } from './failover.ts'
import { fleet } from './fleet.ts'
import { gets } from './gets.ts'
import type { Benchmark } from './harness/figure.ts'
import { history } from './history.ts'
import { idle } from './idle.ts'
import { ingress } from './ingress.ts'
import { join } from './join.ts'
import { journal } from './journal.ts'
import { list } from './list.ts'
import { memory } from './memory.ts'
import { network } from './network.ts'
import { pods } from './pods.ts'
import { postgresqlPause } from './postgresql-pause.ts'
import { rest } from './rest.ts'
import { rollout } from './rollout.ts'
import { scheduler } from './scheduler.ts'
import { services } from './services.ts'
import { simulate } from './simulate.ts'
import { start } from './start.ts'
import { store } from './store.ts'
import { takeover } from './takeover.ts'
import { unitLatency } from './unit-latency.ts'
import { volumeMove } from './volume-move.ts'
import { watch } from './watch.ts'
import { week } from './week.ts'
import { wireguard } from './wireguard.ts'

export const BENCHMARKS: readonly Benchmark[] = [
  start,
  commands,
  join,
  unitLatency,
  pods,
  containers,
  compose,
  deploy,
  rollout,
  failover,
  etcdLeader,
  takeover,
  creates,
  history,
  gets,
  etcdV2,
  list,
  watch,
  store,
  scheduler,
  fleet,
  changeCost,
  controlPlane,
  diagnosis,
  week,
  simulate,
  console,
  journal,
  backup,
  databasePause,
  postgresqlPause,
  memory,
  network,
  wireguard,
  services,
  ingress,
  volumeMove,
  rest,
  idle,
]
