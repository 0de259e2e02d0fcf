import type { Store } from '../../../api-server/store/store.ts'
import { activeFleet } from '../fleet/active.ts'

export function openStore(): Promise<Store> {
  return activeFleet.server.storage.open()
}
