<?xml version="1.0" encoding="UTF-8"?>
<!-- jsign: fetched by the tests. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>org.strongroom</groupId>
  <artifactId>jsign-user</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>net.jsign</groupId>
      <artifactId>jsign</artifactId>
      <version>7.1</version>
    </dependency>
  </dependencies>
</project>
