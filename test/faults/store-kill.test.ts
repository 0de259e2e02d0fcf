// deadline: 1200 s
/** The long form of test/integration/store/kill.test.ts. */
import { suite } from 'uvu'
import { killRounds } from '../suites/store-kills/rounds.ts'
import { startEtcd } from '../support/etcd/etcd.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'

const ROUNDS = 300

const embedded = suite('embedded store: kill -9, long')

embedded(`no acknowledged write is lost or partially applied in ${ROUNDS} kills`, async () => {
  console.log(await killRounds(tempDir(), ROUNDS))
})

embedded.run()

const etcd = suiteOf('etcd store: kill -9 of the server, long', { needs: ['etcd'] })

etcd(`no acknowledged write is lost or partially applied in ${ROUNDS} kills`, async () => {
  await using member = await startEtcd()
  console.log(await killRounds(member.url, ROUNDS))
})

etcd.run()
