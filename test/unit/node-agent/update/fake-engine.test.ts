import type { ReleaseFile } from '../../../../node-agent/update/engine.ts'
import { updateEngineSuite } from '../../../suites/update-engine-suite.ts'
import { FakeTwoSlots } from '../../../support/fakes/fake-update-engine.ts'

updateEngineSuite('fake', {
  open: async () => {
    const machine = new FakeTwoSlots({ refuses: (path) => (path === '/bad' ? 'BadSignature' : undefined) })
    const release = async (version: string): Promise<ReleaseFile> => ({
      path: `/${version}`,
      version,
      compatible: 'test',
      allowDowngrade: false,
      diskWriteBytesPerSecond: undefined,
    })
    return {
      engine: machine.engine,
      release,
      refused: async () => [{ file: { ...(await release('3.0')), path: '/bad' }, reason: 'BadSignature' }],
      reboot: async () => machine.boot(),
      close: async () => {},
    }
  },
})
