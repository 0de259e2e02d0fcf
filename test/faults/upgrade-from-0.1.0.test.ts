// deadline: 600 s
import { upgradeFromRelease } from '../suites/upgrade-from-release.ts'

upgradeFromRelease({ version: '0.1.0', lacksNamespacePolicies: true, needs: ['node 20-official'] })
