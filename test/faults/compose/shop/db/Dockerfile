FROM debian-mariadb
COPY start.sh /start.sh
RUN echo mysql:x:101:101::/var/lib/mysql:/bin/false >>/etc/passwd && echo mysql:x:101: >>/etc/group && \
    mkdir -p -m 700 /var/lib/mysql /run/mysqld && chown mysql:mysql /var/lib/mysql /run/mysqld
USER mysql
CMD ["sh", "/start.sh"]
