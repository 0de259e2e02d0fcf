// deadline: 400 s
/** Corruption with Debian 13's etcd 3.5, alone and together with Debian 12's etcd 3.4. */
import { join } from 'node:path'
import { etcdCorruptionSuite } from '../suites/etcd-corruption.ts'
import { rootOf, unpack } from '../support/lab/debian-packages.ts'

function etcdOf(suite: string): string {
  const release = { name: `etcd-${suite}`, suite, packages: ['etcd-server'] }
  unpack(release)
  return join(rootOf(release), 'usr/bin/etcd')
}

etcdCorruptionSuite('mixed', () => [etcdOf('bookworm'), etcdOf('bookworm'), etcdOf('trixie')], { isFull: true })
etcdCorruptionSuite('3.5', () => [etcdOf('trixie'), etcdOf('trixie'), etcdOf('trixie')], { isFull: true })
