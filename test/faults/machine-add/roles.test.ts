// deadline: 900 s
/** The rows of the role table that need installed hosts. See `test/integration/team/commands.test.ts`. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { writeImageArchive } from '../../support/compose/image-archive.ts'
import { suiteOf } from '../../support/requirements.ts'
import { HOST_ROWS } from '../../support/roles/rows.ts'
import { RoleTable } from '../../support/roles/table.ts'
import { openSshHosts, type SshHosts } from './hosts.ts'

const test = suiteOf('roles and the commands for hosts', { needs: ['lab', 'mmdebstrap', 'sshd', 'docker'] })
const SET_UP = `set -e; mv dist/package/* .
flotilla machine add --server root@a --lease-duration 2m --package flotilla_*.deb
dpkg-deb --raw-extract flotilla_*.deb tree; echo 1 >tree/usr/lib/flotilla/rebuilt
dpkg-deb --build --root-owner-group -Zzstd -z1 tree rebuilt.deb`
/** A member is named after its host, with a random suffix. The lookup uses the shared kubeconfig. */
const DEFINE_MEMBER_OF = 'member_of() { flotilla etcd members | grep -o "^$1-[0-9a-f]*"; }'
let hosts: SshHosts
let admin: ApiClient
let table: RoleTable

test.before(async () => {
  hosts = await openSshHosts(['docker.io', 'nftables', 'conntrack', 'haproxy', 'unattended-upgrades'])
  await Promise.all(['a', 'b', 'c'].map(hosts.create))
  await hosts.providePackage()
  const { code, output } = await hosts.workstation(SET_UP)
  assert.is(code, 0, output)
  const kubeconfig = join(hosts.directory, 'fleet.kubeconfig')
  const archive = writeImageArchive([{ name: 'app:1', files: { '/version': '1' }, config: {} }])
  admin = connect({ kubeconfigPath: kubeconfig })
  table = new RoleTable({
    kubeconfig,
    admin,
    variables: { archive: archive.path, package: './rebuilt.deb' },
    readAuditLog: () => hosts.on('a', 'cat /var/lib/flotilla/audit.log'),
    run: (command, file, role) => {
      const host = role === 'admin' ? 'c' : 'b'
      return hosts.workstation(`${DEFINE_MEMBER_OF}; HOST=${host}; KUBECONFIG=${file} flotilla ${command}`)
    },
  })
  await table.createUsers()
})
test.after(async () => {
  await admin?.close()
  await hosts?.[Symbol.asyncDispose]()
})

for (const row of HOST_ROWS) test(`${row.command} needs ${row.needs}`, () => table.check(row))

test.run()
