/** Collects the damage that the agent's record store reports. */
import { setDamageLog } from '../../../node-agent/records/store.ts'

export interface ReportedDamage {
  readonly files: string[]
  readonly messages: string[]
}

/** The lists grow until the next call. */
export function captureDamage(): ReportedDamage {
  const damage: ReportedDamage = { files: [], messages: [] }
  setDamageLog({
    error: (details: object, message?: string) => {
      damage.files.push((details as { file: string }).file)
      damage.messages.push(message ?? '')
    },
  })
  return damage
}
