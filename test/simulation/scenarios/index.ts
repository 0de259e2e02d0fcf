import { CONTROLS } from './controls.ts'
import { COPY_SCENARIOS } from './copies.ts'
import { KNOWN_FAULTS } from './known-faults.ts'
import { RANDOM } from './random.ts'
import { RESTORED_HOLDER } from './restored-holder.ts'
import type { Scenario } from './scenario.ts'
import { SWEEPS } from './sweeps.ts'

export const SCENARIOS: readonly Scenario[] = [
  RANDOM,
  ...COPY_SCENARIOS,
  RESTORED_HOLDER,
  ...SWEEPS,
  ...CONTROLS,
  ...KNOWN_FAULTS,
]
