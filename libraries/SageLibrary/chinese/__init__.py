"""The keywords in Chinese: ``Library    SageLibrary.chinese.Chinese``, imported by resources/zh-CN/cluster.resource."""

from SageLibrary.chinese.library import Chinese

__all__ = ["Chinese"]
