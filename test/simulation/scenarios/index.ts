import { CONTROLS } from './controls.ts'
import { COPY_SCENARIOS } from './copies.ts'
import { DELETION_SCENARIOS } from './deletions.ts'
import { RANDOM } from './random.ts'
import { RESTORED_HOLDER } from './restored-holder.ts'
import { RESTORED_SERVER_SCENARIOS } from './restored-server.ts'
import { ROLLOUT_SWEEPS } from './rollouts.ts'
import type { Scenario } from './scenario.ts'
import { SWEEPS } from './sweeps.ts'

export const SCENARIOS: readonly Scenario[] = [
  RANDOM,
  ...COPY_SCENARIOS,
  ...DELETION_SCENARIOS,
  ...RESTORED_SERVER_SCENARIOS,
  RESTORED_HOLDER,
  ...SWEEPS,
  ...ROLLOUT_SWEEPS,
  ...CONTROLS,
]
