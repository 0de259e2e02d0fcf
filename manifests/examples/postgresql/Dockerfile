# The image of postgresql.yaml: Debian 13's PostgreSQL 17 and Patroni 4.0.
FROM debian:trixie-slim
# The JIT compiler is removed, because it would be a third of the image.
RUN groupadd --gid 5432 postgres \
 && useradd --uid 5432 --gid postgres --home-dir /tmp postgres \
 && mkdir -p /etc/postgresql-common/createcluster.d \
 && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/patroni.conf \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends patroni postgresql-17 tini \
 && rm -rf /var/lib/apt/lists/* /etc/ssl/private/* /usr/lib/*/libLLVM* /usr/lib/*/libz3* \
      /usr/lib/postgresql/17/lib/bitcode /usr/lib/postgresql/17/lib/llvmjit*
COPY --chown=5432:5432 member /opt/member
# The Service selects role=master, whereas Patroni 4 would write role=primary.
ENV PATH=/usr/lib/postgresql/17/bin:/usr/local/bin:/usr/sbin:/usr/bin \
    LANG=C.UTF-8 \
    PGDATA=/data/pg \
    PATRONI_KUBERNETES_LEADER_LABEL_VALUE=master \
    PATRONICTL_CONFIG_FILE=/run/postgresql/patroni.yaml
USER 5432:5432
ENTRYPOINT ["tini", "--"]
CMD ["python3", "/opt/member/main.py"]
