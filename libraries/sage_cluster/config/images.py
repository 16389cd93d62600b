"""The container images of a cluster, as they were when the cluster switched to them."""

from __future__ import annotations

import hashlib
import json
from typing import Annotated

from pydantic import BaseModel, Field

from sage_cluster.config.node_settings import Image

IMAGE_ENVIRONMENT_PREFIX = "image-"
IMAGE_ID_PATTERN = "[0-9a-f]{64}"


class ImageLock(BaseModel, frozen=True):
    """The `image` key of each section that has one, and the id that each image name stands for."""

    sections: dict[str, Image] = {}
    ids: dict[str, Annotated[str, Field(pattern=f"^{IMAGE_ID_PATTERN}$")]] = {}

    @property
    def environment_name(self) -> str:
        digest = hashlib.sha256(json.dumps(self.model_dump(), sort_keys=True).encode()).hexdigest()
        return f"{IMAGE_ENVIRONMENT_PREFIX}{digest[:12]}"

    def get_image(self, section_names: tuple[str, ...]) -> Image | None:
        """Merge the sections of one node, given from general to specific. Returns None if none has an image."""
        image = None
        for section in filter(None, map(self.sections.get, section_names)):
            image = section.extend(image or Image())
        return image

    def describe(self) -> str:
        return " and ".join(f"the image {name} ({image_id[:12]})" for name, image_id in self.ids.items())
