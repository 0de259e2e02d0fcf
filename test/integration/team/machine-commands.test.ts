// deadline: 90 s
/** The rows of the role table that need controllers and an agent. See `commands.test.ts`. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import { type Receiver, startReceiver } from '../../support/network/receiver.ts'
import { testRows } from '../../support/roles/control-plane.ts'
import { MACHINE_ROWS } from '../../support/roles/rows.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { type Cloudflare, startCloudflare, TOKEN } from '../acme/cloudflare.ts'

const test = suite('roles and the commands for a machine')
let receiver: Receiver
let cloudflare: Cloudflare
let token: string

test.before(async () => {
  receiver = await startReceiver()
  cloudflare = await startCloudflare('shop.test')
  token = join(tempDir(), 'token')
  await writeFile(token, TOKEN)
})
testRows(test, MACHINE_ROWS, {
  machines: ['m1'],
  variables: () => ({ receiver: receiver.url, cloudflare: cloudflare.url, token }),
})
test.after(() => receiver?.[Symbol.asyncDispose]())
test.after(() => cloudflare?.stop())
test.run()
