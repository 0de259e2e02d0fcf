import { openEmbeddedStore } from '../../../api-server/store/embedded/embedded.ts'
import { openEtcdStore } from '../../../api-server/store/etcd/etcd.ts'
import type { Store } from '../../../api-server/store/store.ts'

/** Opens the store in a directory or at an etcd address. */
export function openStoreAt(place: string): Promise<Store> {
  return place.startsWith('http') ? openEtcdStore({ endpoints: [place] }) : openEmbeddedStore({ dataDir: place })
}
