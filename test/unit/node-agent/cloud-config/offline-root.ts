/** An offline root filesystem to which tests apply user data. */
import { chmodSync, chownSync, lstatSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { applySteps } from '../../../../node-agent/cloud-config/apply.ts'
import { History } from '../../../../node-agent/cloud-config/history.ts'
import { inspectHost } from '../../../../node-agent/cloud-config/host.ts'
import { planCloudConfig } from '../../../../node-agent/cloud-config/plan.ts'
import { readUserData } from '../../../../node-agent/cloud-config/read.ts'
import { sha256Of } from '../../../../node-agent/cloud-config/record.ts'
import { tempDir } from '../../../support/temp-dir.ts'

export const DATA_DIR = 'var/lib/flotilla'

const FILES = {
  'etc/passwd': 'root:x:0:0:root:/root:/bin/bash\nold:x:1500:1500::/home/old:/bin/sh\n',
  'etc/group': 'root:x:0:\nsudo:x:27:\ndocker:x:998:\nold:x:1500:\n',
  'etc/shadow': 'root:*:19000:0:99999:7:::\nold:*:19000:0:99999:7:::\n',
  'etc/gshadow': 'root:*::\nsudo:*::\ndocker:*::\nold:!::\n',
  'etc/environment': 'COREOS_PRIVATE_IPV4=10.0.0.5\n',
  'home/old/.ssh/authorized_keys': 'ssh-rsa FOREIGN\n',
}

export function machine() {
  const root = tempDir()
  for (let directory = root; directory !== '/tmp' && directory !== '/'; directory = dirname(directory))
    chmodSync(directory, 0o755)
  for (const [file, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(root, file)), { recursive: true })
    writeFileSync(join(root, file), text)
  }
  for (const path of ['home/old', 'home/old/.ssh', 'home/old/.ssh/authorized_keys'])
    chownSync(join(root, path), 1500, 1500)
  const apply = async (text: string | Buffer, warnings = 0): Promise<string[]> => {
    const logged: string[] = []
    const host = inspectHost(root)
    const history = await History.load(join(root, DATA_DIR))
    const isInactive = history.inactiveTest({ sha256: sha256Of(text), isBoot: false })
    const read = readUserData(Buffer.from(text as string), { host, isInactive })
    await history.save()
    assert.equal(
      read.findings.map(({ severity }) => severity),
      Array(warnings).fill('warning'),
    )
    if (!('config' in read)) return logged
    const print = async (line: string) => void logged.push(line)
    const steps = planCloudConfig(read.config, { hostname: 'm1', ...host })
    await applySteps(steps, { root, print, history })
    return logged
  }
  const at = (path: string) => join(root, path)
  return {
    root,
    apply,
    at,
    text: (path: string) => readFileSync(at(path), 'utf8'),
    mode: (path: string) => (lstatSync(at(path)).mode & 0o7777).toString(8),
    line: (file: string, name: string) =>
      readFileSync(at(file), 'utf8')
        .split('\n')
        .find((line) => line.startsWith(`${name}:`)),
  }
}
