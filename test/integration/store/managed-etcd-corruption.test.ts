// deadline: 90 s
import { etcdCorruptionSuite } from '../../suites/etcd-corruption.ts'

etcdCorruptionSuite("the host's etcd", () => ['etcd', 'etcd', 'etcd'])
