FROM debian-wordpress
COPY wp-config.php /usr/share/wordpress/wp-config.php
COPY php.ini /etc/php/8.2/cli/php.ini
RUN echo www-data:x:33:33::/srv:/bin/false >>/etc/passwd && echo www-data:x:33: >>/etc/group && \
    mkdir -p /srv/uploads && chown www-data:www-data /srv/uploads && ln -s /srv/uploads /usr/share/wordpress/uploads
USER www-data
EXPOSE 8080
STOPSIGNAL SIGINT
CMD ["php8.2", "-S", "0.0.0.0:8080", "-t", "/usr/share/wordpress"]
